"""The log, the error hook, a worker's status, and the reports of `flush` and `close`."""

import time

from harness.driver import Driver
from harness.proxy import problem
from harness.scene import Scene, Skipped, equal, scenario

from .consuming import next_attempts
from .producing import hold_a_request

ERRORS = {"a1": "no such customer", "b1": "the disk is full", "c1": "a price is missing"}
REJECTION = "deliberately rejected"


def wait_for_log(client: Driver, *texts: str) -> None:
    client.until(f"{texts} in the log", lambda: all(it in client.log() for it in texts))


def status(client: Driver) -> tuple[bool, bool]:
    found = client.ask("status").ok()
    return found["running"], found["connected"]


def report(client: Driver, op: str, limit: int) -> tuple[int, int]:
    found = client.ask(op, limit=limit).ok()
    return found["failed"], found["pending"]


@scenario
def the_first_failed_attempt_of_a_call_is_logged_with_its_cause_and_address(scene: Scene):
    client, queue = scene.driver(), scene.queue()
    scene.fill(queue, "a1")
    (message,) = scene.take(queue)
    calls = {
        "publish": {"queue": queue, "event": {"id": "b1"}},
        "receive": {"queue": queue, "max": 1, "wait": 0},
        "ack": {"queue": queue, "receipts": [message["receipt"]]},
        "request": {"method": "GET", "path": f"/v1/queues/{queue}"},
    }
    scene.pretend_nodes(len(calls))
    for url, (op, fields) in zip(scene.proxy.urls, calls.items(), strict=True):
        scene.connect(client, urls=[url]).ok()
        scene.proxy.on(bool, answer=problem(503, f"no_{op}_now"))
        client.ask(op, **fields).ok()
        wait_for_log(client, f"no_{op}_now", url.partition("//")[2])


@scenario
def an_absent_broker_is_logged_while_a_publish_still_waits(scene: Scene):
    url = scene.closed_url()
    client = scene.client(urls=[url])
    sent = client.publish({"queue": "any"}, "a1")
    wait_for_log(client, url.partition("//")[2])
    equal(sent.line, None)


@scenario
def repeated_failures_of_a_publish_do_not_flood_the_log(scene: Scene):
    client = scene.client()
    away = scene.proxy.on("messages", times=7, answer=problem(503, "no_quorum"))
    client.publish({"queue": scene.queue()}, "a1").ok()
    wait_for_log(client, "no_quorum")
    lines = [it for it in client.log().splitlines() if "no_quorum" in it]
    assert len(lines) < 3 + (away.wait(7).at - away.wait(1).at) / 5, lines


@scenario
def the_error_that_ends_a_worker_is_logged(scene: Scene):
    client = scene.client()
    scene.work(client, "missing").error("NotFound", "queue_not_found")
    wait_for_log(client, "queue_not_found")
    equal(status(client), (False, False))


def fail_messages(scene: Scene, errors: dict[str, str], **options: bool) -> Driver:
    """Runs a worker whose handler fails with these texts, rejects one message and retries one."""
    (queue, dead), client = scene.queue_with_dead_letters("standard", 1), scene.client()
    outcomes = {name: {"outcome": "fail", "reason": text} for name, text in errors.items()}
    outcomes["reject"] = {"outcome": "reject", "reason": REJECTION}
    outcomes["retry"] = {"outcome": "retry", "delay": 1}
    scene.fill(queue, *outcomes)
    client.on_call = lambda it: it.finish(**outcomes[it.id])
    worker = scene.work(client, queue, concurrency=8, **options)
    client.until("the dead letters", lambda: len(scene.ids(dead)) == len(outcomes))
    client.ask("stop")
    worker.ok()
    details = {name: detail for name, _, detail in scene.dead_letters(dead)}
    assert all(text in details[name] for name, text in errors.items()), details
    return client


@scenario
def each_distinct_error_of_a_handler_is_logged_and_repeats_are_throttled(scene: Scene):
    frequent, began = {f"f{n}": "a frequent error" for n in range(40)}, time.monotonic()
    client = fail_messages(scene, frequent | ERRORS)
    wait_for_log(client, "a frequent error", *ERRORS.values())
    # An entry can show the text twice: in its message, and in a stack trace.
    assert client.log().count("a frequent error") < 8 + (time.monotonic() - began) / 2
    assert REJECTION not in client.log()


@scenario
def a_hook_takes_every_error_of_a_handler_instead_of_the_log(scene: Scene):
    errors = ERRORS | {"a2": ERRORS["a1"], "a3": ERRORS["a1"]}
    client = fail_messages(scene, errors, on_error=True)
    client.until("the hook's calls", lambda: len(client.failures) >= len(errors))
    equal(sorted(name for name, _ in client.failures), sorted(errors))
    assert all(errors[name] in text for name, text in client.failures), client.failures
    assert not any(text in client.log() for text in errors.values())


@scenario
def the_status_follows_a_worker_through_an_outage(scene: Scene):
    queue, client = scene.queue(), scene.client()
    lost = {"hold_request": True, "answer": problem(503, "no_quorum"), "drop": True}
    poll = scene.proxy.on(lambda it: it.verb == "receive" and it.json.get("wait_seconds"), **lost)
    worker = scene.work(client, queue)
    poll.wait()
    client.until("a connected worker", lambda: status(client) == (True, True))
    equal(scene.proxy.requests("receive")[-1], poll.wait())

    retry = scene.proxy.on("receive", hold_request=True)
    poll.release()
    retry.wait()
    equal(status(client), (True, False))
    scene.fill(queue, "a1")
    retry.release()
    call = client.call(1)
    equal(status(client), (True, True))
    call.finish()
    client.ask("stop")
    worker.ok()
    equal(status(client), (False, False))


@scenario
def a_worker_without_a_broker_is_running_but_not_connected(scene: Scene):
    url = scene.closed_url()
    client = scene.client(urls=[url])
    scene.work(client, "any")
    wait_for_log(client, url.partition("//")[2])
    client.until("a worker that is not connected", lambda: status(client) == (True, False))


@scenario
def flush_reports_each_failure_once_and_what_its_limit_left_pending(scene: Scene):
    scene.need_background_producer()
    client, to = scene.client(), {"queue": scene.queue()}
    client.publish({"topic": "missing"}, "a1").error("NotFound")
    client.publish({"topic": "missing"}, "b1")
    client.publish(to, "c1")
    equal(report(client, "flush", 600), (2, 0))
    held = hold_a_request(scene, client, to)
    second, began = client.publish(to, "second"), time.monotonic()
    equal(report(client, "flush", 1), (0, 2))
    assert time.monotonic() - began > 0.9, "it gave up too early"
    held.release()
    second.ok()
    equal(report(client, "flush", 600), (0, 0))
    client.publish({"topic": "missing"}, "d1")
    client.publish(to, "e1")
    equal(report(client, "close", 600), (1, 0))
    equal(scene.ids(to["queue"]), ["c1", "first", "second", "e1"])


@scenario
def close_fails_the_events_that_outlast_its_limit(scene: Scene):
    scene.need_background_producer()
    client, to = scene.client(), {"queue": scene.queue()}
    held = scene.proxy.on("messages", hold_request=True)
    sent = client.publish(to, "a1", key="a")
    held.wait()
    unsent = client.publish(to, "b1", key="b")
    equal(report(client, "close", 1), (0, 2))
    sent.error("OutcomeUnknown", "outcome_unknown")
    unsent.error("Closed", "closed")
    held.release()
    client.until("the request that was held", lambda: held.wait().answer)
    equal((scene.ids(to["queue"]), len(scene.proxy.record)), (["a1"], 1))


@scenario
def close_cancels_handlers_in_time_to_release_their_messages(scene: Scene):
    if scene.language == "rust":
        raise Skipped("its workers outlast the limit, and release their messages then")
    queue, client = scene.queue(), scene.client()
    scene.fill(queue, "a1")
    scene.work(client, queue, grace=600)
    call, closed = client.call(1), client.ask("close", limit=24)
    call.wait_for_cancellation()
    call.finish()
    closed.ok()
    equal(next_attempts(scene, queue), {"a1": 1})


@scenario
def a_close_that_waits_for_events_says_so(scene: Scene):
    scene.need_background_producer()
    client = scene.client()
    held = hold_a_request(scene, client, {"queue": scene.queue()})
    before, closed = client.log(), client.ask("close")
    client.until("a line in the log", lambda: client.log() != before)
    held.release()
    closed.ok()
    equal(len(scene.proxy.record), 1)
