"""The producer (rules 2 and 4 to 9)."""

import base64
import itertools
import json
import math
import string
import time
from datetime import datetime

from harness.driver import Driver, Reply
from harness.proxy import Answer, Rule, problem
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually


def hold_a_request(scene: Scene, client: Driver, to: dict[str, str]) -> Rule:
    """Publishes the event `first`, so that the following ones wait until the rule is released."""
    held = scene.proxy.on("messages", hold_request=True)
    client.publish(to, "first", key="first")
    held.wait()
    return held


def publish_in_turn(client: Driver, to: dict[str, str], events: dict) -> dict[str, Reply]:
    client.publish(to, "first", key="first").ok()
    replies = {}
    for name, event in events.items():
        reply = replies[name] = client.publish(to, name, **{"key": name[0], **event})
        client.until("its result", lambda reply=reply: reply.line)
    return replies


def publish_together(
    scene: Scene, client: Driver, to: dict[str, str], events: dict
) -> dict[str, Reply]:
    """Publishes `first`, and then events that all wait for the next request.

    The key of each is the first letter of its id, unless it has another. A library without a
    producer has no such request, and sends the events one after the other.
    """
    if scene.language in scene.WITHOUT_PRODUCER:
        return publish_in_turn(client, to, events)

    held = hold_a_request(scene, client, to)
    replies = {k: client.publish(to, k, **{"key": k[0], **it}) for k, it in events.items()}
    client.ask("ping").ok()
    held.release()
    return replies


def traceparent(number: int) -> str:
    return f"00-{number + 1:032x}-{number + 1:016x}-01"


@scenario
def a_dropped_response_is_repeated_with_the_same_bytes_and_key(scene: Scene):
    client, queue, subscriber = scene.client(), scene.queue(), scene.queue()
    for to, stored in (({"queue": queue}, queue), ({"topic": scene.topic(subscriber)}, subscriber)):
        before = len(scene.proxy.record)
        scene.proxy.on("messages", times=2, drop=True)
        result = client.ask("publish", **to, event={"text": "no id"}).ok()
        attempts = scene.proxy.record[before:]
        equal([(it.key, it.body) for it in attempts], [(attempts[0].key, attempts[0].body)] * 3)
        equal((scene.ids(stored), result["sequence"]), ([result["id"]], 1))
        equal(result.get("deliveries"), 1 if "topic" in to else None)
    equal(len({it.key for it in scene.proxy.record} - {None}), 2)
    assert not any("gzip" in it.headers.get("accept-encoding", "") for it in scene.proxy.record)


@scenario
def a_failure_after_an_attempt_in_doubt_is_unknown(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    for last in (problem(429, "rate_limited", 500), problem(403, "forbidden")):
        before = len(scene.proxy.record)
        scene.proxy.on("messages", answer=problem(504, "outcome_unknown"))
        scene.proxy.on("messages", answer=last)
        client.publish(to, "lost").error("OutcomeUnknown", "outcome_unknown")
        client.publish(to, f"after-{last.status}").ok()
        equal(len(scene.proxy.record) - before, 3)
    equal(scene.ids(to["queue"]), ["after-429", "after-403"])


@scenario
def a_rate_limit_is_waited_out_unless_it_outlasts_the_timeout(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    scene.proxy.on("messages", answer=problem(429, "rate_limited", 2))
    client.publish(to, "a1").ok()
    assert scene.proxy.record[1].at - scene.proxy.record[0].at > 1.9
    scene.proxy.on("messages", answer=problem(429, "rate_limited", 500))
    error = client.publish(to, "a2").error("RateLimited", "rate_limited")
    equal((error["status"], error["request_id"]), (429, "proxy-rate_limited"))


@scenario
def a_frozen_broker_gives_unknown_for_what_was_sent(scene: Scene):
    client, to = scene.client(timeout=18), {"queue": scene.queue()}
    frozen = scene.proxy.on("messages", times=math.inf, hold_request=True)
    sent = client.publish(to, "a1", key="a")
    frozen.wait()
    sent.error("OutcomeUnknown")
    equal({(it.key, it.body) for it in frozen.seen}, {(frozen.seen[0].key, frozen.seen[0].body)})


@scenario
def calls_that_wait_share_a_request_and_keep_their_results_and_traces(scene: Scene):
    scene.need_background_producer()
    client, queue = scene.client(), scene.queue()
    events = {f"{n % 7}-{n}": {"traceparent": traceparent(n)} for n in range(500)}
    replies = publish_together(scene, client, {"topic": scene.topic(queue)}, events)
    results = [(it.ok()["id"], it.ok()["sequence"]) for it in replies.values()]
    equal(results, [(name, at + 2) for at, name in enumerate(events)])
    requests = [(len(it.json), it.target.endswith("?ordered=true")) for it in scene.proxy.record]
    equal(requests, [(1, False), (500, True)])
    assert not any("traceparent" in it.headers for it in scene.proxy.record)
    eventually("all deliveries", lambda: len(scene.ids(queue)) == 501)
    traces = [it["event"]["traceparent"] for it in scene.messages(queue)[1:]]
    equal(traces, [traceparent(n) for n in range(500)])


@scenario
def a_batch_has_at_most_1000_events_or_512_kib(scene: Scene):
    scene.need_background_producer()
    client, to = scene.client(), {"queue": scene.queue()}
    events = {f"s{n}": {"key": f"s{n}"} for n in range(1000)}
    sizes = {"a": 1, "b": 200, "c": 200, "d": 200, "e": 900, "f": 1}
    events |= {name: {"text": "x" * (size << 10)} for name, size in sizes.items()}
    for reply in publish_together(scene, client, to, events).values():
        reply.ok()
    equal([len(it.json) for it in scene.proxy.record], [1, 1000, 3, 1, 1, 1])
    assert not any("ordered" in it.target for it in scene.proxy.record)


def publish_past_a_full_queue(scene: Scene, client: Driver) -> None:
    """Only a1 goes to the full queue. Its key must wait for it, and the other key must not."""
    fifo, full = scene.queue(kind="fifo"), scene.queue(max_entries=1)
    topic = scene.topic(fifo)
    subscription = {"to": {"queue": full}, "filter": {"tags": ["full"]}}
    scene.broker.call("PUT", f"/v1/topics/{topic}/subscriptions/full", subscription)
    scene.fill(full, "filler")
    events = {"b1": {}, "a1": {"extensions": {"tags": "full"}}, "a2": {}, "b2": {}, "a3": {}}
    replies = publish_together(scene, client, {"topic": topic}, events)
    replies["b2"].ok()
    equal(scene.topic_ids(topic), ["first", "b1", "b2"])
    scene.broker.call("POST", f"/v1/queues/{full}/purge")
    for reply in replies.values():
        reply.ok()
    equal(scene.ids(fifo), ["first", "b1", "b2", "a1", "a2", "a3"])


@scenario
def an_event_that_meets_a_full_queue_is_not_overtaken(scene: Scene):
    scene.need_background_producer()
    publish_past_a_full_queue(scene, scene.client())


@scenario
def a_queue_that_stays_full_fails_the_event_and_those_behind_it(scene: Scene):
    scene.need_background_producer()
    client, queue = scene.client(timeout=24), scene.queue(max_entries=1)
    events = {f"{key}{n}": {} for key in string.ascii_lowercase for n in (1, 2)}
    began, replies = time.monotonic(), publish_together(scene, client, {"queue": queue}, events)
    for key in string.ascii_lowercase:
        equal(replies[f"{key}1"].error("QueueFull", "queue_full")["status"], 429)
        replies[f"{key}2"].error("EarlierEventFailed", "earlier_event_failed")
    seconds = time.monotonic() - began
    assert seconds > 20, "it gave up too early"
    assert len(scene.proxy.record) < 10 + 3 * seconds, "the keys do not share their retries"
    scene.broker.call("POST", f"/v1/queues/{queue}/purge")
    client.publish({"queue": queue}, "a3", key="a").ok()
    equal(scene.ids(queue), ["a3"])


@scenario
def the_retry_after_of_a_full_queue_is_ignored(scene: Scene):
    """If it were obeyed, it would outlast the timeout."""
    client, to = scene.client(), {"queue": scene.queue()}
    whole = problem(429, "queue_full", 500)
    each = json.dumps(whole.json | {"messages": [{"error": whole.json}]}).encode()
    for name, answer in {"a1": whole, "a2": Answer(429, each, whole.headers)}.items():
        scene.proxy.on("messages", answer=answer)
        client.publish(to, name).ok()
    equal(scene.ids(to["queue"]), ["a1", "a2"])


@scenario
def events_outlast_their_timeout_while_a_full_queue_makes_progress(scene: Scene):
    scene.need_background_producer()
    client, queue = scene.client(timeout=24), scene.queue(max_entries=1)
    events = {f"{key}1": {} for key in string.ascii_lowercase}
    replies = publish_together(scene, client, {"queue": queue}, events)
    for _ in events:
        time.sleep(1)
        (message,) = eventually("the next event", lambda: scene.take(queue))
        scene.broker.call("POST", f"/v1/queues/{queue}/ack", {"receipts": [message["receipt"]]})
    for reply in replies.values():
        reply.ok()


def time_out_beside_another_partition(scene: Scene, is_other_full: bool) -> None:
    queue = scene.queue(kind="fifo", partitions=2, deduplication_by_key=True, max_entries=200)
    path, numbers, receipts = f"/v1/queues/{queue}", itertools.count(), []

    def send(keys: str) -> list[str]:
        """Returns the keys that were accepted."""
        base = {"specversion": "1.0", "source": "/runner", "type": "test"}
        events = [{**base, "id": f"f{next(numbers)}", "partitionkey": it} for it in keys]
        events = [{**it, "deduplicationid": it["id"]} for it in events]
        results = scene.broker.call("POST", f"{path}/messages", events)["messages"]
        return [key for key, it in zip(keys, results, strict=True) if "error" not in it]

    send("a" * 210)
    other = send(string.ascii_lowercase)[0]
    if is_other_full:
        send(other * 210)
    client = scene.client(timeout=24)
    stuck = client.publish({"queue": queue}, "stuck", key="a")

    def pass_another_event() -> object:
        name = f"other-{next(numbers)}-"
        reply = client.publish({"queue": queue}, name, key=other)
        mark, record = name.encode(), scene.proxy.record
        eventually("its attempt", lambda: any(mark in it.body for it in record if it.answer))
        # A response has the messages of one partition.
        while not receipts:
            taken = eventually("a message", lambda: scene.take(queue))
            receipts.extend(it["receipt"] for it in taken if it["event"]["partitionkey"] == other)
        scene.broker.call("POST", f"{path}/ack", {"receipts": [receipts.pop(0)]})
        reply.ok()
        time.sleep(0.5)
        return stuck.line

    eventually("the timeout", pass_another_event)
    stuck.error("QueueFull", "queue_full")


@scenario
def an_event_for_a_full_partition_times_out_while_others_are_accepted(scene: Scene):
    time_out_beside_another_partition(scene, is_other_full=False)


@scenario
def an_event_for_a_full_partition_times_out_while_later_ones_find_room(scene: Scene):
    time_out_beside_another_partition(scene, is_other_full=True)


@scenario
def an_attempt_in_doubt_keeps_its_key_through_a_refusal(scene: Scene):
    """Under a new key, the first attempt would be stored too when it finally arrives."""
    client, queue = scene.client(request_timeout=2), scene.queue(max_entries=1)
    scene.fill(queue, "filler")
    stuck = scene.proxy.on("messages", hold_request=True)
    reply = client.publish({"queue": queue}, "a1")
    eventually("a refusal", lambda: sum(bool(it.answer) for it in scene.proxy.record) > 1)
    scene.queue(queue)
    reply.ok()
    stuck.release()
    eventually("the first attempt", lambda: stuck.wait().answer)
    equal(scene.ids(queue), ["filler", "a1"])


@scenario
def a_bad_event_fails_only_itself_and_its_key(scene: Scene):
    client, queue = scene.client(), scene.queue(max_message_bytes=2048)
    events = {
        "a1": {"text": "x" * 4096},
        "b1": {},
        "a2": {},
        "c1": {"extensions": {"Bad Name": "x"}},
        "b2": {},
        "d1": {"text": "x" * (5 << 20)},
        "e1": {},
    }
    if scene.language in scene.WITHOUT_PRODUCER:
        # Only in a buffer does an event wait behind another call's.
        del events["a2"]
    replies = publish_together(scene, client, {"queue": queue}, events)
    error = replies["a1"].error("TooLarge", "message_too_large")
    equal((error["status"], bool(error["request_id"])), (413, True))
    if "a2" in events:
        replies["a2"].error("EarlierEventFailed")
    replies["c1"].error("Refused", "invalid_attribute")
    replies["d1"].error("TooLarge")
    replies["e1"].ok()
    client.publish({"queue": queue}, "a3", key="a").ok()
    equal(scene.ids(queue), ["first", "b1", "b2", "e1", "a3"])
    client.publish({"topic": "missing"}, "a4").error("NotFound", "topic_not_found")


@scenario
def the_error_for_too_many_bytes_names_base64(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    client.publish(to, "fits", base64=base64.b64encode(bytes(760 << 10)).decode()).ok()
    encoded = base64.b64encode(bytes(900 << 10)).decode()
    for form in ("base64", "text"):
        error = client.publish(to, form, **{form: encoded}).error("TooLarge", "message_too_large")
        equal((error["status"], bool(error["request_id"])), (413, True))
        equal("base64" in error["text"], form == "base64")


@scenario
def a_full_buffer_makes_publish_wait(scene: Scene):
    scene.need_background_producer()
    client, to = scene.client(buffer_bytes=250_000), {"queue": scene.queue()}
    held, names = hold_a_request(scene, client, to), [f"a{n}" for n in range(10)]
    replies = [client.publish(to, name, key="a", text="x" * 100_000) for name in names]
    ping = client.ask("ping")
    time.sleep(2)
    equal(ping.line, None)
    held.release()
    replies.append(client.publish(to, "larger", key="a", text="x" * 300_000))
    for reply in replies:
        reply.ok()
    equal(scene.ids(to["queue"]), ["first", *names, "larger"])
    equal(max(len(it.json) for it in scene.proxy.record), 2)


@scenario
def stuck_destinations_block_the_others_only_at_twice_the_buffer(scene: Scene):
    scene.need_background_producer()
    client, replies = scene.client(buffer_bytes=100_000), []
    stuck = [scene.queue(), scene.queue()]
    held = scene.proxy.on(
        lambda it: any(name in it.target for name in stuck), times=math.inf, hold_request=True
    )
    healthy, text = {"queue": scene.queue()}, "x" * 90_000
    replies.append(client.publish({"queue": stuck[0]}, "a1", text=text))
    client.publish(healthy, "b1", text=text).ok()
    replies.append(client.publish({"queue": stuck[1]}, "a2", text=text))
    client.ask("ping").ok()
    replies.append(client.publish(healthy, "b2", text=text))
    time.sleep(2)
    equal(scene.ids(healthy["queue"]), ["b1"])
    held.release()
    for reply in replies:
        reply.ok()


@scenario
def flush_and_close_wait_for_the_buffer_and_destinations_not_for_each_other(scene: Scene):
    scene.need_background_producer()
    client = scene.client()
    for op in ("flush", "close"):
        to = {"queue": scene.queue()}
        held = hold_a_request(scene, client, to)
        client.publish(to, "second")
        client.publish({"queue": scene.queue()}, "elsewhere").ok()
        done = client.ask(op)
        time.sleep(0.5)
        equal(done.line, None)
        held.release()
        done.ok()
        equal(scene.ids(to["queue"]), ["first", "second"])
    client.publish(to, "late").error("Closed", "closed")


def pass_events_unchanged(scene: Scene, client: Driver) -> None:
    queue, numbers = scene.queue(), {"big": 2**64 - 1, "small": -(2**63), "odd": 2**53 + 1}
    attributes = {"type": "größe.β", "source": "/shop", "subject": "50% off ✓", "key": "顧客 7"}
    attributes |= {"traceparent": traceparent(7), "tracestate": "vendor=one"}
    extensions = {"tenant": "Zoë", "count": 3, "urgent": True}
    events = {
        "json": {"json": json.dumps({"text": 'é😀\u2028"\\', "list": [1.5, None], **numbers})},
        "string": {"json": '"a JSON string"', "content_type": "application/json"},
        "text": {"text": "naïve 😀\n\t\x00{", **attributes, "extensions": extensions},
        "csv": {"text": "a,b", "content_type": "text/csv"},
        "lines": {"text": "a\tb", "content_type": "application/x-ndjson"},
        "bytes": {"base64": base64.b64encode(bytes(range(256))).decode()},
        "none": {},
    }
    topic = scene.topic(queue)
    for name, event in events.items():
        client.publish({"topic": topic}, name, **event).ok()
    worker = scene.work(client, queue, concurrency=len(events))
    client.call(len(events))
    stored = {it["event"]["id"]: it["event"] for it in scene.messages(queue)}
    equal(stored["json"]["data"], json.loads(events["json"]["json"]))
    equal(stored["text"]["data"], events["text"]["text"])
    equal(stored["text"]["partitionkey"], attributes["key"])
    equal(stored["bytes"]["data_base64"], events["bytes"]["base64"])
    for call in client.calls:
        sent, got = dict(events[call.id]), call.message
        forms = ("json", "text", "base64")
        equal([it for it in forms if got.get(it) is not None], [it for it in forms if it in sent])
        equal(json.loads(got.get("json") or "null"), json.loads(sent.pop("json", "null")))
        for name, value in sent.pop("extensions", {}).items():
            equal(got["attributes"][name], value)
        equal({name: got[name] for name in sent}, sent)
        call.finish()
    scene.wait_until_empty(queue)
    client.ask("stop")
    worker.ok()


@scenario
def events_reach_the_handler_unchanged(scene: Scene):
    pass_events_unchanged(scene, scene.client())


@scenario
def a_delay_and_a_deduplication_id_apply_to_one_event(scene: Scene):
    client, queue = scene.client(), scene.queue()
    once = {"extensions": {"deduplicationid": "once"}}
    events, began = {"a1": {"delay": 3600}, "b1": once, "c1": once}, time.time()
    replies = publish_together(scene, client, {"queue": queue}, events)
    equal([it.ok()["duplicate"] for it in replies.values()], [False, False, True])
    messages = {it["event"]["id"]: it for it in scene.messages(queue)}
    equal(
        {k: it["state"] for k, it in messages.items()},
        {"first": "ready", "a1": "delayed", "b1": "ready"},
    )
    due = datetime.fromisoformat(messages["a1"]["event"]["deliverat"]).timestamp()
    assert began + 3599 < due < time.time() + 3601


@scenario
def a_delay_of_zero_overrides_that_of_the_queue(scene: Scene):
    client = scene.client()
    for kind in ("standard", "fifo"):
        queue = scene.queue(kind=kind, delay_seconds=3600)
        client.publish({"queue": queue}, "a1", key="a", delay=0).ok()
        client.publish({"queue": queue}, "b1", key="b").ok()
        equal([it["state"] for it in scene.messages(queue)], ["ready", "delayed"])


@scenario
def a_name_that_would_be_another_route_is_refused(scene: Scene):
    client = scene.client()
    for name in (".", ".."):
        client.publish({"queue": name}, "a1").error("InvalidArgument")
        client.publish({"topic": name}, "a1").error("InvalidArgument")
        client.ask("receive", queue=name, max=1, wait=0).error("InvalidArgument")
        scene.work(client, name).error("InvalidArgument")
    equal(scene.proxy.record, [])
