"""A worker slows down while every call fails, and lets good messages pass the bad ones."""

import math
import time
from collections import Counter

from harness.driver import Call, Driver
from harness.proxy import problem
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

from .handlers import counts
from .reporting import wait_for_log

SLOWED = "slowing down"


def fail_unless_good(client: Driver) -> set[str]:
    """Makes the handler fail unless an id begins with g. Returns the ids that it has handled."""
    handled: set[str] = set()

    def handle(call: Call) -> None:
        is_good = all(name[0] == "g" for name in call.ids)
        handled.update(call.ids if is_good else ())
        call.finish("ack" if is_good else "fail", reason="bad")

    client.on_call = handle
    return handled


def untried_receives(scene: Scene) -> int:
    return sum(bool(it.json.get("untried")) for it in scene.proxy.requests("receive"))


def pass_a_backlog(scene: Scene, kind: str, backlog: int, **options: object) -> None:
    """At one call in two seconds, the backlog would outlast the patience of the suite."""
    scene.need_untried_receives()
    (queue, _), client = scene.queue_with_dead_letters(kind, 1000), scene.client()
    # Each bad message has a key of its own.
    bad = [f"{chr(0x4E00 + number)}" for number in range(backlog)]
    good = [f"g{number}" for number in range(20)]
    scene.fill(queue, *bad, *good)
    handled = fail_unless_good(client)
    scene.work(client, queue, ordered=kind == "fifo", **options)
    client.until("the good messages", lambda: handled == set(good))

    # By now every bad message waits for a retry, ahead of a new one.
    looks = untried_receives(scene)
    eventually("further receives", lambda: untried_receives(scene) > looks + 3)
    scene.fill(queue, "good")
    client.until("the new message", lambda: "good" in handled)


@scenario
def good_messages_pass_a_backlog_of_bad_ones(scene: Scene):
    pass_a_backlog(scene, "standard", 200, concurrency=16)


@scenario
def good_messages_pass_bad_ones_of_other_keys(scene: Scene):
    pass_a_backlog(scene, "fifo", 200, concurrency=16)


@scenario
def good_messages_pass_bad_batches(scene: Scene):
    pass_a_backlog(scene, "standard", 350, batch_max=100)


@scenario
def a_long_outage_costs_each_message_one_attempt_and_then_stays_slow(scene: Scene):
    scene.need_untried_receives()
    (queue, dead), client = scene.queue_with_dead_letters("standard", 2), scene.client()
    names = [f"a{number}" for number in range(300)]
    scene.fill(queue, *names)
    fail_unless_good(client)
    began = time.monotonic()
    worker = scene.work(client, queue, concurrency=8)
    client.until("all first attempts", lambda: len({call.id for call in client.calls}) == 300)
    client.ask("stop")
    worker.ok()

    # A new worker knows nothing of the outage, and finds only last attempts.
    scene.work(client, queue)
    calls = len(client.calls)
    client.call(calls + 10)
    slowed = time.monotonic()
    client.call(calls + 14)
    assert time.monotonic() - slowed > 6, "it did not slow down"

    # Each worker has ten calls at full speed, and the first has eight more that had begun.
    assert len(scene.ids(dead)) <= 28 + (time.monotonic() - began), len(scene.ids(dead))
    equal(max(Counter(call.id for call in client.calls).values()), 2)


@scenario
def a_worker_stays_slow_where_a_first_attempt_is_the_last(scene: Scene):
    scene.need_untried_receives()
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(300)))
    fail_unless_good(client)
    began = time.monotonic()
    scene.work(client, queue)

    eventually("three looks ahead", lambda: untried_receives(scene) >= 3)
    assert len(scene.ids(dead)) <= 16 + (time.monotonic() - began), len(scene.ids(dead))
    (line,) = [line for line in client.log().splitlines() if SLOWED in line]
    assert "slowdown" in line.lower().replace("_", ""), f"it names no option: {line}"


@scenario
def a_worker_stays_slow_with_a_broker_that_cannot_pass_messages(scene: Scene):
    queue, client = scene.queue(retry_seconds=[0]), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(12)))
    scene.proxy.on(
        lambda it: it.verb == "receive" and "untried" in it.json,
        times=math.inf,
        answer=problem(400, "unknown_field"),
    )
    handled = fail_unless_good(client)
    scene.work(client, queue)

    eventually("a look ahead", lambda: untried_receives(scene))
    client.call(len(client.calls) + 5)
    scene.fill(queue, "good")
    client.until("the good message", lambda: handled)
    equal(untried_receives(scene), 1)


@scenario
def an_option_turns_the_slowing_off(scene: Scene):
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(60)))
    fail_unless_good(client)
    scene.work(client, queue, concurrency=4, slow_down=False, until_empty=True).ok()

    equal((counts(client), untried_receives(scene)), ((0, 60, 0), 0))
    assert SLOWED not in client.log()


@scenario
def a_worker_slows_down_while_every_call_fails(scene: Scene):
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(80)))
    client.on_call = lambda call: call.finish("fail", reason="the database is away")
    scene.work(client, queue, concurrency=4)

    # The pauses double from 50 ms to 2 s, less up to half.
    wait_for_log(client, SLOWED)
    began, calls_before = time.monotonic(), len(client.calls)
    client.call(calls_before + 14)
    assert time.monotonic() - began > 3, "it did not slow down"
    equal(scene.proxy.requests("receive")[-1].json["max"], 1)

    receives = len(scene.proxy.requests("receive"))
    client.on_call = Call.finish
    client.call(80)
    assert any(it.json["max"] > 1 for it in scene.proxy.requests("receive")[receives:])
    equal(client.log().count(SLOWED), 1)


@scenario
def bad_messages_that_keep_returning_hardly_slow_a_worker(scene: Scene):
    """With long pauses, these calls would outlast the patience of the suite."""
    queue, client = scene.queue(retry_seconds=[0]), scene.client()
    scene.fill(queue, *(f"a{number}" for number in range(12)))
    client.on_call = lambda call: call.finish("fail" if call.id[0] == "a" else "ack", reason="bad")
    scene.work(client, queue, concurrency=4)

    wait_for_log(client, SLOWED)
    began, calls_before = time.monotonic(), len(client.calls)
    client.call(calls_before + 130)
    assert time.monotonic() - began > 10, "it did not slow down"
    scene.fill(queue, "b1")
    client.until("the good message", lambda: any(call.id == "b1" for call in client.calls))


@scenario
def retries_and_rejects_do_not_slow_a_worker_and_are_counted(scene: Scene):
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    outcomes = {"a": "ack", "b": "retry", "c": "reject", "d": "fail"}
    amounts = {"a": 3, "b": 20, "c": 15, "d": 2}
    scene.fill(queue, *(f"{key}{number}" for key in amounts for number in range(amounts[key])))
    client.on_call = lambda call: call.finish(outcomes[call.id[0]], reason="because")

    scene.work(client, queue, until_empty=True).ok()
    equal(counts(client), (3, 22, 15))
    assert SLOWED not in client.log()
