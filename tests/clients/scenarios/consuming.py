"""The worker and the plain calls of a consumer (rules 10 and 12 to 15)."""

import itertools
import math
import socket
import time

from harness.brokers import HOST
from harness.driver import Call
from harness.proxy import Exchange, problem, success
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

LONG_REASON = "x" + "é" * 300
LEFT_LEASED = "may have left messages leased"


def wait_for_long_poll(scene: Scene) -> Exchange:
    def open_poll() -> Exchange | None:
        polls = [it for it in scene.proxy.requests("receive") if it.json.get("wait_seconds")]
        return next((it for it in polls if not it.answer), None)

    return eventually("a long poll", open_poll)


def next_attempts(scene: Scene, queue: str) -> dict[str, int]:
    """The receive count that each ready message gets next."""
    return {it["event"]["id"]: it["receive_count"] for it in scene.take(queue)}


@scenario
def a_worker_receives_only_for_free_slots_and_acks_with_its_receives(scene: Scene):
    queue, client = scene.queue(), scene.client()
    names = [f"a{n}" for n in range(12)]
    scene.fill(queue, *names)
    scene.work(client, queue, concurrency=3)
    for count in range(3, 12):
        client.call(count)
        equal(sum(it["state"] == "leased" for it in scene.messages(queue)), 3)
        client.calls[count - 3].finish()
    client.call(12)
    equal(scene.proxy.requests("ack"), [])
    for call in client.calls[9:]:
        call.finish()
    scene.wait_until_empty(queue)
    equal(sorted(it.id for it in client.calls), sorted(names))
    for it in scene.proxy.requests("receive"):
        equal("attempt" in it.json, bool(it.json.get("wait_seconds")))


@scenario
def a_bad_fifo_message_before_nine_good_ones_makes_one_dead_letter(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("fifo", 3), scene.client()
    names = [f"a{n}" for n in range(10)]
    scene.fill(queue, *names)
    client.on_call = lambda it: it.finish("fail" if it.id == "a0" else "ack", reason=LONG_REASON)
    scene.work(client, queue, concurrency=10, ordered=True)
    scene.wait_until_empty(queue)
    attempts = [(it.id, it.message["receive_count"]) for it in client.calls]
    equal(attempts, [("a0", 1), ("a0", 2), ("a0", 3)] + [(it, 1) for it in names[1:]])
    ((name, reason, detail),) = scene.dead_letters(dead)
    equal((name, reason), ("a0", "receives"))
    assert LONG_REASON[:50] in detail and detail.endswith("é"), detail


@scenario
def a_handler_can_ask_for_a_delay_or_reject(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 5), scene.client()
    scene.fill(queue, "a1")
    scene.work(client, queue)
    first, began = client.call(1), time.monotonic()
    first.finish("retry", delay=2)
    client.call(2).finish("reject", reason=LONG_REASON)
    assert time.monotonic() - began > 1.9
    equal(scene.dead_letters(dead), [("a1", "rejected", "x" + "é" * 127)])


@scenario
def an_ack_does_not_wait_for_a_long_poll_and_is_repeated_as_late(scene: Scene):
    queue, client = scene.queue(kind="fifo"), scene.client()
    scene.fill(queue, "a1", "a2")
    scene.proxy.on("receive")
    poll = scene.proxy.on("receive", hold_request=True)
    worker = scene.work(client, queue, concurrency=2, ordered=True)
    first = client.call(1)
    poll.wait()
    scene.proxy.on("ack", drop=True)
    first.finish()
    eventually("a second ack", lambda: len(scene.proxy.requests("ack")) > 1)
    equal(len(scene.proxy.requests("receive")), 2)
    equal([bool(it.json.get("late")) for it in scene.proxy.requests("ack")], [False, True])
    poll.release()
    client.call(2).finish()
    scene.wait_until_empty(queue)
    client.ask("stop")
    worker.ok()
    equal([it.id for it in client.calls], ["a1", "a2"])


@scenario
def a_lost_receive_is_repeated_under_its_name_and_its_acks_are_not_lost(scene: Scene):
    queue, client = scene.queue(kind="fifo"), scene.client()
    scene.fill(queue, "a1", "a2", "a3")
    lost = scene.proxy.on("receive", drop=True)
    scene.proxy.on(lambda it: it.verb == "receive" and it.acks, drop=True)
    scene.proxy.on(lambda it: it.verb == "receive" and it.acks, answer=problem(504, "unknown"))
    client.on_call = Call.finish
    scene.work(client, queue, ordered=True)
    scene.wait_until_empty(queue)
    equal(
        [(it.id, it.message["receive_count"]) for it in client.calls],
        [(f"a{n}", 1) for n in (1, 2, 3)],
    )
    names = [it.json["attempt"] for it in scene.proxy.requests("receive")]
    equal(names[1], lost.wait().json["attempt"])
    assert names[2] != names[1], "a name was used again after its response"


@scenario
def a_stop_finishes_running_messages_and_leaves_the_others_untouched(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "b1", "c1", "d1")
    worker = scene.work(client, queue, concurrency=2, lease=36)
    calls = [client.call(1), client.call(2)]
    client.ask("stop", grace=600).ok()
    before = len(scene.proxy.requests("extend"))
    eventually("an extension after the stop", lambda: len(scene.proxy.requests("extend")) > before)
    equal(worker.line, None)
    scene.proxy.on("ack", delay=0.5, answer=problem(503, "no_quorum", 1))
    for call in calls:
        call.finish()
    worker.ok()
    equal(next_attempts(scene, queue), {"c1": 1, "d1": 1})
    equal((scene.ids(queue), len(client.calls)), (["c1", "d1"], 2))


@scenario
def a_stop_cancels_handlers_after_the_grace_and_releases_their_messages(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "b1")
    worker = scene.work(client, queue, concurrency=2)
    polite, stubborn, began = client.call(1), client.call(2), time.monotonic()
    client.ask("stop", grace=1)
    polite.wait_for_cancellation()
    assert time.monotonic() - began >= 1
    polite.finish()
    stubborn.wait_for_cancellation()
    worker.ok()
    equal(next_attempts(scene, queue), {"a1": 1, "b1": 1})


@scenario
def a_stop_releases_many_messages_in_few_requests(scene: Scene):
    queue, client = scene.queue(), scene.client()
    names = [f"a{n}" for n in range(200)]
    scene.fill(queue, *names)
    # All releases are due within the 5 s that cancelled handlers get, so this bounds the requests.
    scene.proxy.on("release", times=math.inf, delay=1)
    worker = scene.work(client, queue, concurrency=len(names))
    client.call(len(names))
    client.ask("stop", grace=0)
    for call in client.calls:
        call.wait_for_cancellation()
        call.finish()
    worker.ok()
    sizes = [len(it.json["receipts"]) for it in scene.proxy.requests("release")]
    assert len(sizes) <= 10, sizes
    equal(sum(sizes), len(names))
    equal(next_attempts(scene, queue), dict.fromkeys(names, 1))


@scenario
def a_release_goes_before_the_waiting_nacks(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, *(f"a{n}" for n in range(9)))
    scene.proxy.on("nack", times=math.inf, delay=1)
    worker = scene.work(client, queue, concurrency=9)
    client.call(9)
    *failing, running = client.calls
    for number, call in enumerate(failing):
        call.finish("retry", delay=600 + number)
    # The stop must not overtake the handlers' results.
    eventually("the second nack", lambda: len(scene.proxy.requests("nack")) >= 2)
    client.ask("stop", grace=0)
    running.wait_for_cancellation()
    running.finish()
    worker.ok()
    verbs = [it.verb for it in scene.proxy.record if it.verb in ("nack", "release")]
    assert "nack" in verbs[verbs.index("release") :], verbs
    equal(next_attempts(scene, queue), {running.id: 1})


@scenario
def a_stop_ends_the_long_poll(scene: Scene):
    queue, client = scene.queue(), scene.client()
    worker = scene.work(client, queue)
    poll = wait_for_long_poll(scene)
    client.ask("stop")
    worker.ok()
    eventually("the end of the poll", lambda: poll.answer)
    assert poll.was_left, "the worker waited for its poll to end"
    scene.fill(queue, "a1")
    equal(next_attempts(scene, queue), {"a1": 1})


@scenario
def a_stop_releases_the_messages_of_a_response_that_is_late_or_lost(scene: Scene):
    for kind, is_lost in itertools.product(("standard", "fifo"), (False, True)):
        queue, client = scene.queue(kind=kind), scene.client()
        scene.fill(queue, "a1", "b1")
        held = scene.proxy.on("receive", hold_response=True, delay=0.5, drop=is_lost)
        worker = scene.work(client, queue, concurrency=2, ordered=kind == "fifo")
        eventually("the leases", lambda held=held: held.wait().answer)
        client.ask("stop").ok()
        held.release()
        worker.ok()
        equal((next_attempts(scene, queue), client.calls), ({"a1": 1, "b1": 1}, []))


@scenario
def a_stop_repeats_a_poll_that_comes_back_empty(scene: Scene):
    """A follower answers a half-closed poll like this although its leader has leased."""
    for kind in ("standard", "fifo"):
        queue, client = scene.queue(kind=kind), scene.client()
        scene.fill(queue, "a1", "b1")
        empty = success({"messages": []})
        held = scene.proxy.on("receive", answer=empty, hold_response=True, delay=0.5)
        worker = scene.work(client, queue, concurrency=2, ordered=kind == "fifo")
        poll = held.wait().json
        equal(len(scene.broker.call("POST", held.wait().target, poll)["messages"]), 2)
        client.ask("stop").ok()
        held.release()
        worker.ok()
        last = scene.proxy.requests("receive")[-1].json
        equal((last["attempt"], last.get("wait_seconds", 0)), (poll["attempt"], 0))
        equal((next_attempts(scene, queue), client.calls), ({"a1": 1, "b1": 1}, []))


@scenario
def a_stop_repeats_a_lost_receive_through_an_outage(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1")
    lost = scene.proxy.on("receive", hold_response=True, drop=True)
    away = scene.proxy.on("receive", times=6, answer=problem(503, "no_quorum", 1))
    worker = scene.work(client, queue)
    eventually("the lease", lambda: lost.wait().answer)
    client.ask("stop").ok()
    lost.release()
    worker.ok()
    equal((next_attempts(scene, queue), client.calls), ({"a1": 1}, []))
    assert away.wait(6).at - away.wait(1).at > 0.5, "the repetitions had no pauses"
    assert LEFT_LEASED not in client.log()


@scenario
def a_stop_warns_if_it_gives_up_on_a_lost_receive(scene: Scene):
    for answer in (problem(503, "no_quorum", 1), problem(403, "forbidden")):
        queue, client = scene.queue(), scene.client(timeout=6)
        lost = scene.proxy.on("receive", hold_request=True, answer=answer, drop=True)
        away = scene.proxy.on("receive", times=math.inf, answer=problem(503, "no_quorum", 1))
        worker = scene.work(client, queue)
        lost.wait()
        client.ask("stop").ok()
        away.answer = answer
        lost.release()
        worker.ok()
        away.release()
        assert LEFT_LEASED in client.log(), client.log()


@scenario
def a_stop_does_not_repeat_a_receive_that_reached_no_broker(scene: Scene):
    # With https, a listener that never accepts keeps the client in the handshake.
    silent = scene.stack.enter_context(socket.create_server((HOST, 0)))
    for url in (scene.closed_url(), f"https://{HOST}:{silent.getsockname()[1]}"):
        client = scene.client(urls=[url], request_timeout=3)
        worker = scene.work(client, "any", lease=30)
        time.sleep(1)
        client.ask("stop").ok()
        worker.ok()
        assert LEFT_LEASED not in client.log(), client.log()


@scenario
def a_lost_poll_is_repeated_under_its_name(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "b1")
    scene.proxy.on("receive", drop=True)
    (message,) = client.ask("receive", queue=queue, max=1, wait=5, lease=600).ok()
    equal((message["id"], message["receive_count"]), ("a1", 1))
    scene.proxy.on("receive", drop=True)
    scene.work(client, queue)
    equal((client.call(1).id, client.call(1).message["receive_count"]), ("b1", 1))


@scenario
def a_stop_ends_although_the_broker_is_away(scene: Scene):
    queue, client = scene.queue(kind="fifo"), scene.client(timeout=6)
    scene.fill(queue, "a1")
    worker = scene.work(client, queue, ordered=True)
    call = client.call(1)
    away = scene.proxy.on(lambda _: True, times=math.inf, answer=problem(503, "no_quorum", 1))
    client.ask("stop").ok()
    call.finish()
    worker.ok()
    assert away.wait(2).acks


@scenario
def failing_and_empty_receives_flood_neither_the_broker_nor_the_log(scene: Scene):
    for answer in (problem(503, "no_quorum", 1), success({"messages": []})):
        queue, client = scene.queue(), scene.client()
        rule = scene.proxy.on("receive", times=8, answer=answer)
        scene.fill(queue, "a1")
        worker = scene.work(client, queue)
        client.call(1).finish()
        seconds = rule.wait(8).at - rule.wait(1).at
        assert seconds > 1.5, f"8 receives in {seconds} s"
        assert client.log().count("\n") < 3 + seconds / 5, client.log()
        client.ask("stop")
        worker.ok()


@scenario
def a_worker_ends_on_a_permanent_cause(scene: Scene):
    client = scene.client()
    error = scene.work(client, "missing").error("NotFound", "queue_not_found")
    equal(error["status"], 404)
    error = scene.work(client, scene.queue(), ordered=True).error("Refused", "conflicting_settings")
    assert "FIFO" in error["text"], error
    scene.work(client, scene.queue(), concurrency=1001).error("InvalidArgument")
    scene.work(client, scene.queue(), lease=1).error("InvalidArgument")
    queue = scene.queue()
    worker = scene.work(client, queue)
    wait_for_long_poll(scene)
    scene.broker.call("DELETE", f"/v1/queues/{queue}")
    worker.error("NotFound", "queue_not_found")


@scenario
def a_worker_waits_for_a_paused_queue_and_within_its_limit(scene: Scene):
    queue, client = scene.queue(paused=True), scene.client()
    scene.fill(queue, "a1", "b1")
    scene.work(client, queue, concurrency=4)
    wait_for_long_poll(scene)
    scene.queue(queue, max_leased=1)
    first = client.call(1)
    wait_for_long_poll(scene)
    first.finish()
    equal(client.call(2).running, [])


@scenario
def plain_calls_receive_and_settle(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 5), scene.client()
    scene.fill(queue, "ack", "nack", "reject", "release", "extend")
    messages = client.ask("receive", queue=queue, max=10, wait=5, lease=600).ok()
    receipts = {it["id"]: it["receipt"] for it in messages}

    def settle(verb: str, **fields):
        return client.ask(verb, queue=queue, receipts=[receipts[verb]], **fields)

    scene.proxy.on("ack", drop=True)
    moving = [{"receipt": receipts["release"], "code": "queue_moving"}]
    scene.proxy.on("release", answer=success({"released": 0, "failed": moving}))
    settle("ack").ok()
    settle("nack", delay=0, reason=LONG_REASON).ok()
    settle("reject", reason=LONG_REASON).ok()
    settle("release").ok()
    settle("extend", lease=0).ok()
    equal(next_attempts(scene, queue), {"nack": 2, "release": 1, "extend": 2})
    equal(scene.dead_letters(dead), [("reject", "rejected", "x" + "é" * 127)])
    settle("extend", lease=30).error("LeaseLost", "receipt_expired")
    equal(client.ask("receive", queue=queue, max=1, wait=0).ok(), [])
