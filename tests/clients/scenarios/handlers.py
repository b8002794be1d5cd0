"""What a handler starts or settles itself, the order of FIFO queues, pauses and outages."""

import math
import time
from typing import Any

from harness.driver import Call, Driver
from harness.proxy import Answer, problem
from harness.scene import Scene, Skipped, equal, scenario
from harness.waiting import eventually

from .consuming import next_attempts, wait_for_long_poll
from .reporting import status

ORDER_WARNING = "is a FIFO queue"
MAINTENANCE = {"content-type": "text/plain"}


def send(to: dict[str, str], event_id: str, **fields: Any) -> dict[str, Any]:
    """A step of a handler that begins a send, and drops its result."""
    return {"op": "publish", **to, "event": {"id": event_id}, **fields}


def counts(client: Driver) -> tuple[int, int, int]:
    found = client.ask("counts").ok()
    return found["acks"], found["nacks"], found["rejects"]


def settlements(scene: Scene, receipt: str) -> list[str]:
    """The verbs of the requests that have settled this receipt."""
    verbs = []
    for request in scene.proxy.record:
        if request.verb in ("ack", "receive") and receipt in request.acks:
            verbs.append("ack")
        elif request.verb in ("nack", "reject", "release") and receipt in request.json["receipts"]:
            verbs.append(request.verb)
    return verbs


def stop(client: Driver, worker: Any) -> None:
    client.ask("stop")
    worker.ok()


@scenario
def a_failed_send_that_the_handler_ignores_fails_its_message(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    scene.fill(queue, "a1")
    scene.work(client, queue)
    client.call(1).finish(steps=[send({"topic": "missing"}, "b1")])

    ((name, _, detail),) = scene.dead_letters(dead)
    equal(name, "a1")
    assert "topic_not_found" in detail, detail


@scenario
def a_failed_send_that_the_handler_has_seen_does_not(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    scene.fill(queue, "a1")
    scene.work(client, queue)
    client.call(1).finish(steps=[send({"topic": "missing"}, "b1", look=True)])

    scene.wait_until_empty(queue)
    equal(scene.ids(dead), [])


@scenario
def the_ack_waits_for_the_handlers_send_and_the_lease_is_extended(scene: Scene):
    queue, output, client = scene.queue(), scene.queue(), scene.client()
    scene.fill(queue, "a1")
    held = scene.proxy.on("messages", hold_request=True)
    worker = scene.work(client, queue, lease=12)
    call = client.call(1)
    call.finish(steps=[send({"queue": output}, "b1")])
    held.wait()

    client.ask("stop", grace=600).ok()
    extensions = len(scene.proxy.requests("extend"))
    eventually("an extension", lambda: len(scene.proxy.requests("extend")) > extensions)
    equal(settlements(scene, call.message["receipt"]), [])

    held.release()
    worker.ok()
    equal((scene.ids(queue), scene.ids(output)), ([], ["b1"]))


@scenario
def a_failed_send_fails_only_the_message_whose_handler_began_it(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    output = scene.queue()
    scene.fill(queue, "a1", "b1")
    scene.work(client, queue, concurrency=2)
    calls = {call.id: call for call in (client.call(1), client.call(2))}
    client.publish({"topic": "missing"}, "outside").error("NotFound")

    calls["a1"].finish(steps=[send({"topic": "missing"}, "a2")])
    scene.dead_letters(dead)
    calls["b1"].finish(steps=[send({"queue": output}, "b2")])
    scene.wait_until_empty(queue)
    equal((scene.ids(dead), scene.ids(output)), (["a1"], ["b2"]))


@scenario
def a_handlers_own_verdict_stands(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 5), scene.client()
    verbs = {"a1": "nack", "b1": "reject", "c1": "release", "d1": "ack"}
    scene.fill(queue, *verbs)
    for verb in ("nack", "reject", "release"):
        scene.proxy.on(verb, delay=1)
    worker = scene.work(client, queue, concurrency=4)
    client.call(4)
    client.ask("stop", grace=600).ok()
    eventually("no poll", lambda: all(request.answer for request in scene.proxy.record))

    for call in client.calls:
        own = {"op": verbs[call.id], "receipts": [call.message["receipt"]]}
        if call.id == "a1":
            own["delay"] = 600
        call.finish("fail" if call.id == "d1" else "ack", reason="too late", steps=[own])
    worker.ok()

    for call in client.calls:
        equal(settlements(scene, call.message["receipt"]), [verbs[call.id]])
    equal((scene.ids(queue), scene.ids(dead)), (["a1", "c1"], ["b1"]))
    equal(next_attempts(scene, queue), {"c1": 1})
    equal(counts(client), (1, 1, 1))
    assert "lost a lease" not in client.log()


@scenario
def a_handlers_own_ack_waits_for_its_earlier_sends(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    output = scene.queue()
    scene.fill(queue, "a1", "b1")
    scene.work(client, queue)

    for number, to in enumerate([{"topic": "missing"}, {"queue": output}], 1):
        call = client.call(number)
        call.finish(steps=[send(to, call.id), {"op": "ack", "receipts": [call.message["receipt"]]}])

    scene.wait_until_empty(queue)
    equal((scene.ids(dead), scene.ids(output)), (["a1"], ["b1"]))
    equal(settlements(scene, client.call(2).message["receipt"]), ["ack"])


@scenario
def a_verdict_that_is_wrapped_in_another_error_keeps_its_meaning(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 5), scene.client()
    scene.fill(queue, "a1", "b1")
    scene.work(client, queue)
    client.call(1).finish("retry", delay=600, wrapped=True)
    client.call(2).finish("reject", reason="no recipient", wrapped=True)

    equal(scene.dead_letters(dead), [("b1", "rejected", "no recipient")])
    (nack,) = eventually("the nack", lambda: scene.proxy.requests("nack"))
    equal(nack.json["delay_seconds"], 600)


def names_the_kind(scene: Scene) -> bool:
    responses = [request.answer for request in scene.proxy.requests("receive") if request.answer]
    return any("millrace-queue-kind" in response.headers for response in responses)


@scenario
def a_worker_never_breaks_the_order_of_a_fifo_queue_silently(scene: Scene):
    queue, client = scene.queue(kind="fifo"), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(12)))
    client.on_call = Call.finish
    worker = scene.work(client, queue, concurrency=4, ordered=None)
    scene.wait_until_empty(queue)
    stop(client, worker)

    if scene.language in scene.FOLLOW_THE_KIND:
        equal([call.id for call in client.calls], [f"a{number}" for number in range(12)])
        equal({it.json.get("max_per_key") for it in scene.proxy.requests("receive")}, {1})
        equal(client.log().count(ORDER_WARNING), 0)
    elif names_the_kind(scene):
        equal(client.log().count(ORDER_WARNING), 1)
    else:
        raise Skipped("the broker does not name the kind")


@scenario
def a_worker_that_needs_no_order_or_keeps_it_gets_no_warning(scene: Scene):
    cases = [("fifo", 2, False), ("fifo", 1, None), ("standard", 2, None)]
    for kind, concurrency, ordered in cases:
        queue, client = scene.queue(kind=kind), scene.client()
        scene.fill(queue, "a1", "a2")
        worker = scene.work(client, queue, concurrency=concurrency, ordered=ordered)
        client.call(concurrency)
        client.on_call = Call.finish
        for call in client.calls[:concurrency]:
            call.finish()

        scene.wait_until_empty(queue)
        stop(client, worker)
        assert "FIFO" not in client.log(), client.log()


@scenario
def a_paused_worker_finishes_its_calls_and_costs_no_attempts(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1")
    worker = scene.work(client, queue, concurrency=2, lease=9)
    running = client.call(1)
    wait_for_long_poll(scene)
    client.ask("pause").ok()
    equal(client.ask("status").ok()["paused"], True)

    scene.fill(queue, "b1")
    running.finish()
    eventually("the ack", lambda: scene.ids(queue) == ["b1"])
    eventually("no poll", lambda: all(request.answer for request in scene.proxy.record))
    eventually("no lease", lambda: scene.messages(queue)[0]["state"] == "ready")
    receives = len(scene.proxy.requests("receive"))
    time.sleep(1.5)
    equal((len(scene.proxy.requests("receive")), len(client.calls)), (receives, 1))

    client.ask("resume").ok()
    resumed = client.call(2)
    equal((resumed.id, resumed.message["receive_count"]), ("b1", 1))
    equal(client.ask("status").ok()["paused"], False)

    client.ask("pause").ok()
    resumed.finish()
    stop(client, worker)
    equal(scene.ids(queue), [])


@scenario
def a_foreign_response_is_an_outage_once_a_broker_has_answered(scene: Scene):
    queue, output, client = scene.queue(), scene.queue(), scene.client()
    scene.fill(queue, "a0")
    worker = scene.work(client, queue, lease=120)
    pages = [
        Answer(404, b"404 page not found", MAINTENANCE),
        Answer(302, b"", {"location": f"{scene.proxy.urls[0]}/maintenance"}),
        Answer(200, b"<p>Back soon</p>", {"content-type": "text/html"}),
    ]

    for number, page in enumerate(pages):
        call = client.call(number + 1)
        outage = scene.proxy.on(bool, times=math.inf, answer=page)
        call.finish()
        sent = client.publish({"queue": output}, f"b{number}")
        outage.wait(6)
        eventually("its status", lambda: status(client) == (True, False))

        outage.release()
        sent.ok()
        scene.fill(queue, f"a{number + 1}")

    client.call(4).finish()
    scene.wait_until_empty(queue)
    stop(client, worker)
    equal(scene.ids(output), ["b0", "b1", "b2"])


@scenario
def a_brokers_own_404_still_ends_a_worker_that_it_has_served(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1")
    worker = scene.work(client, queue)
    call = client.call(1)
    scene.proxy.on("receive", times=math.inf, answer=problem(404, "queue_not_found"))
    call.finish()
    worker.error("NotFound", "queue_not_found")


@scenario
def a_pipeline_loses_nothing_to_a_missing_topic_a_full_queue_or_a_killed_leader(scene: Scene):
    nodes = scene.start_brokers(3)
    first, last = scene.queue(), scene.queue()
    middle = scene.queue(max_entries=5)
    names = [f"{key}{number}" for key in "abcdef" for number in range(10)]
    scene.fill(first, *names)

    def start_step(source: str, to: dict[str, str]) -> Driver:
        """Starts a worker with the library's defaults, whose handler only begins a send."""
        step = scene.driver()
        step.ask("connect", urls=scene.proxy.urls).ok()
        step.on_call = lambda call: call.finish(steps=[send(to, call.id)])
        step.ask("work", queue=source)
        return step

    def has_refusal(code: str) -> bool:
        responses = [it.answer for it in scene.proxy.requests("messages") if it.answer]
        return any(code.encode() in response.body for response in responses)

    step = start_step(first, {"topic": "orders"})
    step.call(3)
    assert has_refusal("topic_not_found")

    # A topic without subscriptions would accept events, and deliver none.
    step.ask("pause").ok()
    eventually("no lease", lambda: all(it["state"] != "leased" for it in scene.messages(first)))
    scene.topic(middle, name="orders")
    step.ask("resume").ok()
    eventually("a full queue", lambda: has_refusal("queue_full"))

    start_step(middle, {"queue": last}).call(10)
    group = scene.broker.call("GET", f"/v1/queues/{middle}")["group"]
    groups = scene.broker.call("GET", "/v1/cluster")["groups"]
    leader = next(it["leader"] for it in groups if it["id"] == group) or 1
    scene.broker = next(node for node in nodes if node.number != leader)
    nodes[leader - 1].kill()

    scene.wait_until_empty(first)
    scene.wait_until_empty(middle)
    equal(set(scene.ids(last)), set(names))
