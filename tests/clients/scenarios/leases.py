"""Lost leases, and handlers that hang or kill their process (rule 11)."""

import math
import time

from harness.driver import Call
from harness.proxy import problem, success
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

from .consuming import wait_for_long_poll

# These libraries drop a cancelled handler after 5 s. The others cannot end one.
DROP_HANDLERS = {"rust"}


@scenario
def blocked_extensions_cancel_the_handler_and_its_outcome_is_ignored(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1")
    blocked = scene.proxy.on("extend", times=math.inf, hold_request=True, answer=problem(503, "x"))
    scene.work(client, queue, lease=6)
    first = client.call(1)
    first.wait_for_cancellation()
    assert time.monotonic() - scene.proxy.record[0].at > 3, "it was cancelled too early"
    blocked.release()
    first.finish()
    second = client.call(2)
    equal(second.id, "a1")
    assert second.message["receive_count"] > 1
    assert not any(
        first.message["receipt"].encode() in it.body
        for it in scene.proxy.record
        if it.verb != "extend"
    )


@scenario
def an_expired_receipt_cancels_the_handler_and_a_moving_queue_does_not(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "b1")
    gate = scene.proxy.on("receive", hold_response=True)
    scene.work(client, queue, concurrency=2, lease=36)
    answer = eventually("a receive", lambda: gate.wait().answer)
    receipts = [it["receipt"] for it in answer.json["messages"]]
    codes = zip(receipts, ("receipt_expired", "queue_moving"), strict=True)
    failed = [{"receipt": receipt, "code": code} for receipt, code in codes]
    scene.proxy.on("extend", answer=success({"extended": 0, "failed": failed}))
    gate.release()
    calls = {it.id: it for it in (client.call(1), client.call(2))}
    calls["a1"].wait_for_cancellation()
    eventually("another extension", lambda: len(scene.proxy.requests("extend")) > 1)
    equal(scene.proxy.requests("extend")[1].json["receipts"], receipts[1:])
    calls["b1"].finish()
    eventually("the ack", lambda: scene.ids(queue) == ["a1"])
    equal(calls["b1"].is_cancelled, False)


@scenario
def a_handler_that_hangs_is_cancelled_and_blocks_its_key_until_it_returns(scene: Scene):
    (queue, dead), client = scene.queue_with_dead_letters("fifo", 1), scene.client()
    scene.fill(queue, "a1", "a2")
    scene.work(client, queue, concurrency=4, ordered=True, handler_timeout=2, grace=600)
    hanging = client.call(1)
    client.on_call = Call.finish
    hanging.wait_for_cancellation()
    assert time.monotonic() - scene.proxy.record[0].at >= 2, "it was cancelled too early"
    ((name, _, detail),) = scene.dead_letters(dead)
    equal((name, "timed out" in detail), ("a1", True))
    if scene.language in DROP_HANDLERS:
        equal(client.call(2).id, "a2")
        assert scene.proxy.requests("nack")[0].at - scene.proxy.record[0].at >= 7, "dropped early"
        return
    # The broker now offers a2. A message that is sent after a2 was leased overtakes it.
    eventually(
        "a2's lease",
        lambda: any(it.answer and b'"a2"' in it.answer.body for it in scene.proxy.record),
    )
    scene.fill(queue, "b1")
    equal(client.call(2).id, "b1")
    hanging.finish()
    client.until("a2", lambda: any(it.id == "a2" for it in client.calls))
    equal(next(it.running for it in client.calls if it.id == "a2"), [])


@scenario
def a_worker_whose_handlers_all_hang_drops_them_or_ends_with_an_error(scene: Scene):
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1", "b1", "c1")
    worker = scene.work(client, queue, concurrency=2, handler_timeout=1, grace=1)
    if scene.language in DROP_HANDLERS:
        client.call(4)
        equal(([it.is_cancelled for it in client.calls[:2]], worker.line), ([True, True], None))
    else:
        worker.error("HandlersStuck")
        equal([it.is_cancelled for it in client.calls], [True, True])
    equal(scene.ids(queue), ["a1", "b1", "c1"])


@scenario
def a_handler_that_kills_its_process_makes_one_dead_letter(scene: Scene):
    queue, dead = scene.queue_with_dead_letters("fifo", 2)
    scene.fill(queue, "a1", "a2", "a3")
    for count in (1, 2):
        client = scene.client()
        scene.work(client, queue, concurrency=8, ordered=True)
        message = client.call(1).message
        wait_for_long_poll(scene)
        client.kill()
        equal((message["id"], message["receive_count"]), ("a1", count))
        # Ends every lease that the process had, as time would.
        answers = [it.answer.json for it in scene.proxy.requests("receive") if it.answer]
        receipts = [it["receipt"] for answer in answers for it in answer["messages"]]
        eventually("its poll to end", lambda: all(it.answer for it in scene.proxy.record))
        ending = {"receipts": receipts, "visibility_seconds": 0}
        scene.broker.call("POST", f"/v1/queues/{queue}/extend", ending)
    equal([it[0] for it in scene.dead_letters(dead)], ["a1"])
    left = [(it["event"]["id"], it["receive_count"]) for it in scene.take(queue)]
    equal(left, [("a2", 1), ("a3", 1)])


@scenario
def an_extension_has_at_most_1000_receipts(scene: Scene):
    """An ack that is not confirmed keeps its lease, although its slot has a new message."""
    client, queue = scene.client(), scene.queue()
    scene.fill(queue, "extra")
    (extra,) = scene.take(queue)
    scene.fill(queue, *(f"a{n}" for n in range(1000)))
    scene.work(client, queue, concurrency=1000, lease=90)
    call = client.call(1000)
    failed = [{"receipt": call.message["receipt"], "code": "no_quorum"}]
    scene.proxy.on("receive", answer=success({"messages": [extra], "failed": failed}))
    scene.proxy.on("ack", times=math.inf, answer=problem(503, "no_quorum"))
    call.finish()

    def extensions() -> list[list[str]]:
        return [it.json["receipts"] for it in scene.proxy.requests("extend")]

    eventually("its extension", lambda: any(extra["receipt"] in it for it in extensions()))
    equal(max(map(len, extensions())), 1000)
