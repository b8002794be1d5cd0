"""A failed batch is handed over again in parts, until its bad messages are alone."""

from collections.abc import Collection

from harness.driver import Call, Driver
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

from .batches import settle
from .consuming import next_attempts
from .handlers import counts, stop
from .reporting import wait_for_log

NARROWING = "narrowing down a failed batch"
AT_THE_BOUND = "stopped narrowing down"


def store_all_or_nothing(client: Driver, bad: Collection[str], outcome: str = "fail") -> list[str]:
    """Makes the handler a transaction that a bad row aborts. Returns the rows that it stores."""
    stored: list[str] = []

    def insert(call: Call) -> None:
        if any(name in bad for name in call.ids):
            call.finish(outcome, reason="a bad row")
        else:
            stored.extend(call.ids)
            call.finish()

    client.on_call = insert
    return stored


def start_with_four(scene: Scene, **options: object) -> tuple[str, Driver, object]:
    """Returns when the batch of a1 to a4 has failed, and the handler has its first half."""
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    scene.fill(queue, "a1", "a2", "a3", "a4")
    worker = scene.work_batches(client, queue, batch_max=4, batch_wait=600, **options)
    client.call(1).finish("fail", reason="a bad row")
    equal(client.call(2).ids, ["a1", "a2"])
    return queue, client, worker


def states(scene: Scene, queue: str) -> dict[str, tuple[str, int]]:
    return {it["event"]["id"]: (it["state"], it["receive_count"]) for it in scene.messages(queue)}


@scenario
def five_bad_rows_among_5000_become_the_only_dead_letters(scene: Scene):
    names = [f"{'abcdefg'[number % 7]}{number}" for number in range(5000)]
    bad = {names[index] for index in (0, 777, 778, 2500, 4999)}
    good = [name for name in names if name not in bad]
    for kind in ("standard", "fifo"):
        (queue, dead), client = scene.queue_with_dead_letters(kind, 3), scene.client()
        scene.fill(queue, *names)
        stored = store_all_or_nothing(client, bad)
        scene.work_batches(client, queue, batch_max=500, concurrency=2, until_empty=True).ok()

        equal((sorted(stored), scene.ids(queue)), (sorted(good), []))
        letters = scene.dead_letters(dead)
        equal(sorted(name for name, _, detail in letters if "a bad row" in detail), sorted(bad))
        messages = [message for call in client.calls for message in call.messages]
        equal({it["id"] for it in messages if it["receive_count"] > 1}, bad)
        assert NARROWING in client.log()
        if kind == "fifo":
            equal(sorted(stored, key=lambda it: it[0]), sorted(good, key=lambda it: it[0]))


@scenario
def only_the_bad_message_is_reported_and_no_part_overtakes_it(scene: Scene):
    queue, client = scene.queue(kind="fifo", retry_seconds=[600]), scene.client()
    scene.fill(queue, "a1", "a2", "a3", "a4", "b1", "b2")
    stored = store_all_or_nothing(client, {"a2"})
    scene.work_batches(client, queue, batch_max=6, batch_wait=1, on_error=True)

    blocked = {"a2": ("delayed", 1), "a3": ("ready", 0), "a4": ("ready", 0)}
    eventually("the key b", lambda: states(scene, queue) == blocked)
    equal(stored, ["a1", "b1", "b2"])
    equal([name for name, _ in client.failures], ["a2"])


@scenario
def a_message_that_the_handler_has_settled_is_not_handed_over_again(scene: Scene):
    queue, client = scene.queue(kind="fifo", retry_seconds=[600]), scene.client()
    scene.fill(queue, "a1", "a2", "b1", "b2")
    scene.work_batches(client, queue, batch_max=4, batch_wait=600)
    first = client.call(1)
    steps = [settle(first, "nack", "a1"), settle(first, "reject", "b1")]
    first.finish("reject", reason="a bad row", steps=steps)

    # The rejection may have meant another message, so the last one gets a call of its own.
    equal(client.call(2).ids, ["b2"])
    client.call(2).finish()
    expected = {"a1": ("delayed", 1), "a2": ("ready", 0)}
    eventually("the verdicts", lambda: states(scene, queue) == expected)
    equal(counts(client), (1, 1, 1))


@scenario
def a_rejection_without_a_name_deletes_only_the_bad_messages(scene: Scene):
    names = [f"a{number}" for number in range(100)]
    for bad in ({"a50"}, set(names)):
        queue, client = scene.queue(), scene.client()
        scene.fill(queue, *names)
        stored = store_all_or_nothing(client, bad, "reject")
        scene.work_batches(client, queue, batch_max=100, until_empty=True).ok()

        equal((stored, scene.ids(queue)), ([it for it in names if it not in bad], []))
        equal(counts(client), (100 - len(bad), 0, len(bad)))
        assert "names no message" in client.log()


@scenario
def a_rejection_can_name_its_message(scene: Scene):
    for narrow in (None, False):
        (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
        scene.fill(queue, "a1", "a2", "a3", "a4")
        scene.work_batches(client, queue, batch_max=4, batch_wait=600, narrow=narrow)
        client.call(1).finish("reject", reason="no total", names="a2")
        equal(client.call(2).ids, ["a1", "a3", "a4"])
        client.call(2).finish("reject", reason="no date", names="a4", wrapped=True)
        equal(client.call(3).ids, ["a1", "a3"])
        client.call(3).finish()

        scene.wait_until_empty(queue)
        eventually("the dead letters", lambda dead=dead: len(scene.ids(dead)) == 2)
        letters = [("a2", "rejected", "no total"), ("a4", "rejected", "no date")]
        equal((scene.dead_letters(dead), counts(client)), (letters, (2, 0, 2)))


@scenario
def an_option_gives_a_whole_batch_one_verdict(scene: Scene):
    for outcome, expected in [("reject", (0, 0, 3)), ("fail", (0, 3, 0))]:
        queue, client = scene.queue(retry_seconds=[600]), scene.client()
        scene.fill(queue, "a1", "a2", "a3")
        store_all_or_nothing(client, {"a2"}, outcome)
        scene.work_batches(client, queue, batch_max=3, narrow=False, until_empty=True).ok()
        equal((len(client.calls), counts(client)), (1, expected))


@scenario
def an_outage_costs_a_batch_31_calls_and_one_attempt(scene: Scene):
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    names = [f"a{number}" for number in range(500)]
    scene.fill(queue, *names)
    store_all_or_nothing(client, set(names))
    scene.work_batches(client, queue, batch_max=500, on_error=True, until_empty=True).ok()

    equal((len(client.calls), client.calls[-1].ids), (31, ["a499"]))
    equal(set(states(scene, queue).values()), {("delayed", 1)})
    equal(sorted(name for name, _ in client.failures), sorted(names))
    wait_for_log(client, AT_THE_BOUND)


@scenario
def good_messages_behind_a_stretch_of_bad_ones_are_found(scene: Scene):
    queue, client = scene.queue(retry_seconds=[600]), scene.client()
    bad, good = [f"a{number}" for number in range(70)], [f"b{number}" for number in range(30)]
    scene.fill(queue, *bad, *good)
    stored = store_all_or_nothing(client, set(bad))
    scene.work_batches(client, queue, batch_max=100, until_empty=True).ok()

    equal((sorted(stored), scene.ids(queue)), (sorted(good), bad))
    assert AT_THE_BOUND not in client.log()


@scenario
def a_good_message_among_many_bad_ones_is_alone_at_its_second_attempt(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 2), scene.client()
    names = [f"a{number}" for number in range(60)]
    scene.fill(queue, *names)
    stored = store_all_or_nothing(client, set(names) - {"a30"})
    scene.work_batches(client, queue, batch_max=60, slow_down=False, until_empty=True).ok()

    equal((stored, len(scene.ids(dead))), (["a30"], 59))
    assert AT_THE_BOUND in client.log()


@scenario
def a_retry_ends_the_narrowing(scene: Scene):
    queue, client, worker = start_with_four(scene)
    client.call(2).finish("retry", delay=600)

    # The other half is released, and waits in a new batch.
    retried, waiting = ("delayed", 1), ("leased", 1)
    expected = {"a1": retried, "a2": retried, "a3": waiting, "a4": waiting}
    eventually("the release", lambda: scene.proxy.requests("release"))
    eventually("the new batch", lambda: states(scene, queue) == expected)
    stop(client, worker)
    equal(len(client.calls), 2)


@scenario
def a_timeout_ends_the_narrowing(scene: Scene):
    queue, client, worker = start_with_four(scene, handler_timeout=8)
    client.call(2).wait_for_cancellation()
    client.call(2).finish("fail", reason="cancelled")
    eventually("the nack", lambda: scene.proxy.requests("nack"))
    stop(client, worker)

    equal(next_attempts(scene, queue), {"a3": 1, "a4": 1})
    equal((len(client.calls), counts(client)), (2, (0, 2, 0)))


@scenario
def a_stop_or_a_pause_ends_the_narrowing_and_costs_no_attempt(scene: Scene):
    for command, outcome, expected in [
        ("stop", "ack", {"a3": 1, "a4": 1}),
        ("stop", "reject", {"a1": 1, "a2": 1, "a3": 1, "a4": 1}),
        ("pause", "fail", {"a1": 1, "a2": 1, "a3": 1, "a4": 1}),
    ]:
        queue, client, worker = start_with_four(scene, grace=600)
        releases = len(scene.proxy.requests("release"))
        client.ask(command).ok()
        client.call(2).finish(outcome, reason="a bad row")
        eventually("the release", lambda n=releases: len(scene.proxy.requests("release")) > n)

        stop(client, worker)
        equal((next_attempts(scene, queue), len(client.calls)), (expected, 2))


@scenario
def the_leases_of_waiting_parts_are_extended_and_a_lost_one_ends_the_narrowing(scene: Scene):
    queue, client, worker = start_with_four(scene, lease=9)
    eventually("three extensions", lambda: len(scene.proxy.requests("extend")) >= 3)
    equal({len(request.json["receipts"]) for request in scene.proxy.requests("extend")}, {4})

    receipt = client.call(1).messages[3]["receipt"]
    scene.broker.call("POST", f"/v1/queues/{queue}/ack", {"receipts": [receipt]})
    client.call(2).wait_for_cancellation()
    client.call(2).finish("fail", reason="cancelled")
    eventually("the release", lambda: scene.proxy.requests("release"))
    stop(client, worker)
    equal((next_attempts(scene, queue), len(client.calls)), ({"a1": 1, "a2": 1, "a3": 1}, 2))
