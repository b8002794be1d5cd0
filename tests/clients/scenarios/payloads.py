"""Text and bytes that hold encoded JSON."""

import base64
import json

from harness.scene import Scene, equal, scenario

JSON = "application/json"


def as_bytes(data: bytes) -> dict[str, str]:
    return {"base64": base64.b64encode(data).decode()}


def stored_data(scene: Scene, queue: str) -> list[object]:
    return [it["event"].get("data") for it in scene.messages(queue)]


@scenario
def encoded_json_reaches_a_filter_on_the_data(scene: Scene):
    client, queue, topic = scene.client(), scene.queue(), scene.topic()
    heavy = {"match": {"kg": [{"numeric": [">", 30]}]}, "scope": "data"}
    subscription = {"to": {"queue": queue}, "filter": heavy}
    scene.broker.call("PUT", f"/v1/topics/{topic}/subscriptions/heavy", subscription)
    text = ' {"kg": 40,\n "to": "Zoë"}\n'
    types = (JSON, "Application/JSON; charset=utf-8", "application/vnd.shop+json", "text/json")
    forms = ({"text": text}, as_bytes(text.encode()))
    events = [{**form, "content_type": it} for form in forms for it in types]
    for number, event in enumerate(events):
        result = client.publish({"topic": topic}, f"a{number}", **event).ok()
        equal((event, result["deliveries"]), (event, 1))
    client.until("all deliveries", lambda: len(scene.ids(queue)) == len(events))
    equal(stored_data(scene, queue), [json.loads(text)] * len(events))
    messages = client.ask("receive", queue=queue, max=1, wait=5).ok()
    equal(json.loads(messages[0]["json"]), json.loads(text))


@scenario
def encoded_json_keeps_its_digits_and_bytes_may_be_any_json_value(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    numbers = ["123456789012345678901234567890", "0.1000000000000000000001", "40.10"]
    text = f"[{', '.join(numbers)}]"
    for number, form in enumerate(({"text": text}, as_bytes(text.encode()))):
        client.publish(to, f"a{number}", content_type=JSON, **form).ok()
        (sent,) = json.loads(scene.proxy.record[-1].body, parse_int=str, parse_float=str)
        equal(sent.get("data"), numbers)
    for number, data in enumerate((b"42", b'"quoted"', b"true")):
        client.publish(to, f"b{number}", content_type=JSON, **as_bytes(data)).ok()
    equal(stored_data(scene, to["queue"])[2:], [42, "quoted", True])


@scenario
def other_strings_stay_strings(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    scalars = ["plain", "42", "null", '"quoted"']
    # Lenient parsers accept some of these, and the last would add an attribute to the event.
    broken = ['{"kg": 40', "{kg: 40}", "[NaN]", "[1,]", "[1] [2]", '{}, "extra": {}']
    events = [{"text": it, "content_type": JSON} for it in scalars + broken]
    types = ("text/plain", "application/x-ndjson", "application/json-seq", "text/plain; a=b+json")
    events += [{"text": '{"kg": 40}', "content_type": it} for it in types]
    events.append({"text": '{"kg": 40}'})
    for reply in [client.publish(to, f"a{n}", key="a", **it) for n, it in enumerate(events)]:
        reply.ok()
    equal(stored_data(scene, to["queue"]), [it["text"] for it in events])


@scenario
def other_bytes_stay_bytes(scene: Scene):
    client, to = scene.client(), {"queue": scene.queue()}
    events = [{**as_bytes(it), "content_type": JSON} for it in (b'{"kg": 40', b'["\xff"]', b"NaN")]
    events.append({**as_bytes(b'{"kg": 40}'), "content_type": "application/octet-stream"})
    events.append(as_bytes(b'{"kg": 40}'))
    for number, event in enumerate(events):
        client.publish(to, f"a{number}", **event).ok()
    stored = [it["event"].get("data_base64") for it in scene.messages(to["queue"])]
    equal(stored, [it["base64"] for it in events])
