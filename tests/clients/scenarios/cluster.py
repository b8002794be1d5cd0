"""Real faults of real brokers (rules 1, 4, 11 and 13)."""

import itertools
import math
import time
from dataclasses import replace

from harness.brokers import Node
from harness.driver import Call, Driver
from harness.proxy import Exchange, success
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually


def make_leader(node: Node) -> None:
    def leads() -> bool:
        groups = node.call("GET", "/v1/cluster")["groups"]
        if all(it["leader"] == node.number for it in groups):
            return True
        node.try_call("POST", "/v1/cluster/transfer", {"node": node.number})
        return False

    eventually("the transfer of leadership", leads)


def lead_from_the_clients_node(scene: Scene, nodes: list[Node], verb: str) -> Node:
    """Makes the node that the client uses the leader of all groups, so that a fault hits both."""
    node = nodes[scene.proxy.urls.index(scene.proxy.requests(verb)[-1].url)]
    make_leader(node)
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


@scenario
def requests_follow_the_leader_unless_that_is_turned_off(scene: Scene):
    nodes = scene.start_brokers(3, "--groups", "2")
    queue, numbers = scene.queue(), itertools.count()
    topic = scene.topic(queue)

    def publish() -> Exchange:
        client.publish({"topic": topic}, f"a{next(numbers)}").ok()
        return scene.proxy.requests("messages")[-1]

    def receive() -> Exchange:
        client.ask("receive", queue=queue, max=1, wait=0).ok()
        return scene.proxy.requests("receive")[-1]

    def is_forwarded(exchange: Exchange) -> bool:
        return "millrace-leader" in exchange.answer.headers

    client = scene.client(follow_leader=False)
    make_leader(nodes[scene.proxy.urls.index(publish().url) - 1])
    for _ in range(10):
        publish()
        time.sleep(0.05)
    sent = itertools.pairwise(scene.proxy.requests("messages"))
    equal({one.url == after.url for one, after in sent if is_forwarded(one)}, {True})
    equal(scene.proxy.requests("me"), [])

    client = scene.client(urls=[*scene.proxy.urls, scene.closed_url()])
    for node, url in zip(nodes, scene.proxy.urls, strict=True):
        make_leader(node)
        for call in (publish, receive):
            eventually("a request at the leader", lambda call=call, url=url: call().url == url)


def hint_at_node_7(scene: Scene, urls: list[str]) -> None:
    """Makes these URLs respond to receives as if they had forwarded them."""
    empty = success({"messages": []})
    hint = replace(empty, headers=empty.headers | {"millrace-leader": "7"})
    scene.proxy.on(lambda it: it.verb == "receive" and it.url in urls, times=math.inf, answer=hint)


def url_of_a_receive(scene: Scene, client: Driver, queue: str) -> str:
    client.ask("receive", queue=queue, max=1, wait=0).ok()
    return scene.proxy.requests("receive")[-1].url


@scenario
def a_hinted_leader_that_fails_is_avoided(scene: Scene):
    scene.pretend_nodes(2)
    queue, client = scene.queue(), scene.client()
    follower = url_of_a_receive(scene, client, queue)
    (leader,) = set(scene.proxy.urls) - {follower}
    hint_at_node_7(scene, [follower])
    # A lookup without a response must hold up nothing.
    scene.proxy.on(lambda it: it.verb == "me" and it.url == follower, hold_request=True)
    scene.proxy.on("me", times=math.inf, answer=success({"node": 7}))
    eventually("the leader", lambda: url_of_a_receive(scene, client, queue) == leader)
    broken = scene.proxy.on("receive", times=math.inf, drop=True)
    for _ in range(20):
        equal(url_of_a_receive(scene, client, queue), follower)
    failures = [it.at for it in broken.seen]
    assert all(after - one > 5 for one, after in itertools.pairwise(failures)), failures


@scenario
def hinted_load_balancers_are_looked_up_once(scene: Scene):
    scene.pretend_nodes(2)
    queue, client = scene.queue(), scene.client()
    hint_at_node_7(scene, scene.proxy.urls)
    lookups = scene.proxy.on("me", times=math.inf, answer=success({"node": 7}))
    url_of_a_receive(scene, client, queue)
    lookups.wait(2)
    for _ in range(20):
        url_of_a_receive(scene, client, queue)
        time.sleep(0.05)
    equal(len(lookups.seen), 2)
