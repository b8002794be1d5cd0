"""Workers whose handler takes several messages at once."""

import time

from harness.driver import Call
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

from .consuming import next_attempts
from .handlers import counts, send, stop


def settle(call: Call, verb: str, name: str, **fields: object) -> dict[str, object]:
    """A step of a handler that settles one message of its batch."""
    receipt = call.messages[call.ids.index(name)]["receipt"]
    return {"op": verb, "receipts": [receipt], **fields}


@scenario
def a_batch_starts_when_it_is_full_or_its_wait_is_over(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "a2")
    worker = scene.work_batches(client, queue, batch_max=3, batch_wait=600)
    eventually("the leases", lambda: all(it["state"] == "leased" for it in scene.messages(queue)))
    scene.fill(queue, "a3", "a4")
    full = client.call(1)
    equal(full.ids, ["a1", "a2", "a3"])
    full.finish()

    # A stop releases a batch that has not started.
    eventually("its lease", lambda: [it["state"] for it in scene.messages(queue)] == ["leased"])
    stop(client, worker)
    equal(len(client.calls), 1)

    began = time.monotonic()
    worker = scene.work_batches(client, queue, batch_max=3, batch_wait=2)
    partial = client.call(2)
    assert time.monotonic() - began > 1.9, "it did not wait"
    equal([(it["id"], it["receive_count"]) for it in partial.messages], [("a4", 1)])
    partial.finish()
    scene.wait_until_empty(queue)


@scenario
def large_batches_run_side_by_side_and_need_few_requests(scene: Scene):
    queue, client = scene.queue(), scene.client()
    for key in "abc":
        scene.fill(queue, *(f"{key}{number}" for number in range(700)))
    worker = scene.work_batches(
        client, queue, batch_max=1000, batch_wait=600, concurrency=2, until_empty=True
    )
    calls = [client.call(1), client.call(2)]
    client.on_call = Call.finish
    for call in calls:
        call.finish()

    worker.ok()
    equal([len(call.ids) for call in client.calls], [1000, 1000, 100])
    equal((scene.ids(queue), counts(client)), ([], (2100, 0, 0)))
    assert len(scene.proxy.record) < 40, len(scene.proxy.record)


@scenario
def each_message_of_a_batch_can_have_its_own_verdict(scene: Scene):
    for outcome, remaining, expected in [
        ("ack", ["a2"], (2, 1, 1)),
        ("fail", ["a1", "a2", "a4"], (0, 3, 1)),
    ]:
        dead, client = scene.queue(), scene.client()
        queue = scene.queue(retry_seconds=[600], dead_letter={"queue": dead, "max_receives": 5})
        scene.fill(queue, "a1", "a2", "a3", "a4")
        worker = scene.work_batches(client, queue, batch_max=4, batch_wait=600, narrow=False)
        call = client.call(1)
        steps = [settle(call, "nack", "a2"), settle(call, "reject", "a3", reason="a bad row")]
        call.finish(outcome, reason="the commit failed", steps=steps)

        stop(client, worker)
        equal(scene.dead_letters(dead), [("a3", "rejected", "a bad row")])
        equal((scene.ids(queue), counts(client)), (remaining, expected))
        equal({message["state"] for message in scene.messages(queue)}, {"delayed"})


@scenario
def a_failed_send_that_a_batch_handler_ignores_fails_its_messages(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    scene.fill(queue, "a1", "a2")
    scene.work_batches(client, queue, batch_max=2, batch_wait=600)
    for number, ids in enumerate([["a1", "a2"], ["a1"], ["a2"]], 1):
        equal(client.call(number).ids, ids)
        client.call(number).finish(steps=[send({"topic": "missing"}, "b1")])
    eventually("the dead letters", lambda: sorted(scene.ids(dead)) == ["a1", "a2"])


@scenario
def no_message_of_a_batch_overtakes_a_returned_one_with_its_key(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("fifo", 5), scene.client()
    scene.fill(queue, "a1", "a2", "a3", "b1", "b2", "c1")
    worker = scene.work_batches(client, queue, batch_max=6, batch_wait=1)

    def attempts(call: Call) -> list[tuple[str, int]]:
        return [(message["id"], message["receive_count"]) for message in call.messages]

    first = client.call(1)
    equal([name for name in first.ids if name[0] == "a"], ["a1", "a2", "a3"])
    first.finish(steps=[settle(first, "nack", "a2", delay=2), settle(first, "reject", "b1")])

    # A message behind a returned one is released, which costs no attempt.
    second = client.call(2)
    equal(attempts(second), [("a2", 2), ("a3", 1)])
    second.finish("retry", delay=2)
    third = client.call(3)
    equal(attempts(third), [("a2", 3), ("a3", 1)])
    third.finish()

    scene.wait_until_empty(queue)
    stop(client, worker)
    equal(scene.ids(dead), ["b1"])


@scenario
def batches_of_a_fifo_queue_share_no_key_while_they_run(scene: Scene):
    queue, client = scene.queue(kind="fifo"), scene.client()
    scene.fill(queue, "a1", "a2", "a3", "a4")
    scene.work_batches(client, queue, batch_max=2, batch_wait=1, concurrency=2)
    first = client.call(1)
    equal(first.ids, ["a1", "a2"])
    scene.fill(queue, "b1")
    equal(client.call(2).ids, ["b1"])

    client.call(2).finish()
    first.finish()
    # A receive that was sent to fill the second batch asks for only one message.
    assert client.call(3).ids in (["a3", "a4"], ["a3"]), client.call(3).ids


@scenario
def the_leases_of_a_batch_are_extended_and_a_stop_lets_it_finish(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "a2")
    worker = scene.work_batches(client, queue, batch_max=2, batch_wait=600, lease=9)
    call = client.call(1)
    client.ask("stop", grace=600).ok()
    eventually("three extensions", lambda: len(scene.proxy.requests("extend")) >= 3)
    equal({len(request.json["receipts"]) for request in scene.proxy.requests("extend")}, {2})

    call.finish()
    worker.ok()
    equal((scene.ids(queue), call.is_cancelled), ([], False))


@scenario
def a_batch_is_cancelled_after_the_grace_and_released(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "a2")
    worker = scene.work_batches(client, queue, batch_max=2, batch_wait=600)
    call = client.call(1)
    client.ask("stop", grace=1)
    call.wait_for_cancellation()
    call.finish()

    worker.ok()
    equal(next_attempts(scene, queue), {"a1": 1, "a2": 1})


@scenario
def the_options_of_a_batch_are_checked(scene: Scene):
    queue, client = scene.queue(), scene.client()
    for options in ({"batch_max": 0}, {"batch_max": 1001}):
        scene.work_batches(client, queue, **options).error("InvalidArgument")
    scene.work_batches(client, queue, batch_max=2, ordered=True).error("Refused")
