"""Real faults of real brokers (rules 1, 4, 11 and 13)."""

import itertools
import time

from harness.brokers import Node
from harness.driver import Call
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually


def lead_from_the_clients_node(scene: Scene, nodes: list[Node], verb: str) -> Node:
    """Makes the node that the client uses the leader of all groups, so that a fault hits both."""
    node = nodes[scene.proxy.urls.index(scene.proxy.requests(verb)[-1].url)]

    def leads() -> bool:
        groups = node.call("GET", "/v1/cluster")["groups"]
        if all(it["leader"] == node.number for it in groups):
            return True
        node.try_call("POST", "/v1/cluster/transfer", {"node": node.number})
        return False

    eventually("the transfer of leadership", leads)
    scene.broker = next(it for it in nodes if it is not node)
    return node


@scenario
def events_are_stored_once_and_handled_in_order_through_a_killed_and_a_frozen_leader(scene: Scene):
    nodes = scene.start_brokers(3)
    queue, dead = scene.queue_with_dead_letters("fifo", 3)
    topic, bad = scene.topic(queue), "b-20"
    client = scene.client(request_timeout=3)

    def handle(call: Call) -> None:
        call.finish("fail" if call.id == bad else "ack", reason="a bad message")

    client.on_call = handle
    worker = scene.work(client, queue, concurrency=8, ordered=True, lease=30)
    numbers, published = itertools.count(), {}

    def publish(rounds: int) -> None:
        for number in itertools.islice(numbers, rounds):
            for key in "abcdef":
                name = f"{key}-{number}"
                published[name] = client.publish({"topic": topic}, name, key=key)
            time.sleep(0.02)

    def publish_through(fault) -> Node:
        leader = lead_from_the_clients_node(scene, nodes, "messages")
        publish(5)
        # The fault strikes between the commit of a batch and its response.
        unanswered = scene.proxy.on("messages", hold_response=True, drop=True)
        publish(1)
        eventually("a commit", lambda: unanswered.wait().answer)
        fault(leader)
        unanswered.release()
        publish(9)
        for reply in published.values():
            reply.ok()
        return leader

    publish(5)
    published["f-4"].ok()
    killed = publish_through(Node.kill)
    killed.start()
    killed.wait_until_ready()
    frozen = publish_through(Node.freeze)
    scene.wait_until_empty(queue)
    frozen.thaw()
    frozen.wait_until_ready()
    publish(5)
    sequences = [reply.ok()["sequence"] for reply in published.values()]
    scene.wait_until_empty(queue)
    client.ask("stop")
    worker.ok()

    stored = scene.items(f"/v1/topics/{topic}/events")
    equal(len(stored), len(published))
    equal(
        {it["event"]["id"]: it["sequence"] for it in stored},
        dict(zip(published, sequences, strict=True)),
    )
    for key in "abcdef":
        # Delivery is at least once, so a message may be repeated before the next of its key.
        handled = itertools.groupby(it.id for it in client.calls if it.id[0] == key)
        equal([name for name, _ in handled], [it for it in published if it[0] == key])
    equal([it[:2] for it in scene.dead_letters(dead)], [(bad, "receives")])


@scenario
def a_job_that_lasts_three_leases_across_a_failover_runs_once(scene: Scene):
    nodes, lease = scene.start_brokers(3), 15
    queue = scene.queue(visibility_seconds=1)
    scene.fill(queue, "a1", "b1")
    client = scene.client()
    worker = scene.work(client, queue, concurrency=3, lease=lease)
    calls, began = [client.call(1), client.call(2)], time.monotonic()
    eventually("an extension", lambda: scene.proxy.requests("extend"))
    lead_from_the_clients_node(scene, nodes, "extend").freeze()
    time.sleep(max(0, began + 3 * lease - time.monotonic()))
    equal([it.is_cancelled for it in client.calls], [False, False])
    for call in calls:
        call.finish()
    scene.wait_until_empty(queue)
    client.ask("stop")
    worker.ok()
    equal(len(client.calls), 2)
    assert any(len(it.json["receipts"]) == 2 for it in scene.proxy.requests("extend"))


@scenario
def a_broker_that_is_away_for_longer_than_the_timeout_is_waited_out(scene: Scene):
    (node,) = scene.start_brokers()
    queue = scene.queue(kind="fifo")
    scene.fill(queue, "a1")
    consumer, producer = scene.client(urls=[node.url], timeout=3), scene.client(urls=[node.url])
    worker = scene.work(consumer, queue, concurrency=2, ordered=True)
    call = consumer.call(1)
    node.kill()
    call.finish()
    sent = [producer.publish({"queue": queue}, f"b{n}", key="b") for n in range(3)]
    time.sleep(6)
    consumer.on_call = Call.finish
    node.start()
    node.wait_until_ready()
    equal(len({it.ok()["sequence"] for it in sent}), 3)
    consumer.call(4)
    scene.wait_until_empty(queue)
    equal(worker.line, None)
    equal({it.id for it in consumer.calls}, {"a1", "b0", "b1", "b2"})
