"""What the `request` method refuses, how long it waits, and what errors say."""

from harness.proxy import Answer
from harness.scene import Scene, equal, scenario


@scenario
def streams_and_reads_with_an_effect_are_refused(scene: Scene):
    client, queue = scene.client(), scene.queue()
    for path in (
        f"/v1/queues/{queue}/stream",
        f"/v1/queues/{queue}/stream?auto_ack=true",
        f"/v1/%71ueues/{queue}/%73tream?",
        f"/000000000000/{queue}?Action=ReceiveMessage",
        f"/v2/index.php?queueName={queue}&%41ction=DeleteQueue",
    ):
        client.ask("request", method="GET", path=path).error("InvalidArgument")
    live = {"method": "GET", "path": "/v1/live", "header": "Accept: text/event-stream"}
    client.ask("request", **live).error("InvalidArgument")
    equal(scene.proxy.record, [])
    client.ask("request", method="GET", path="/v1/queues/stream").error("NotFound")


@scenario
def a_path_that_would_be_another_route_is_refused(scene: Scene):
    client, queue = scene.client(), scene.queue()
    path, url = f"/v1/queues/{queue}", scene.proxy.urls[0]
    ends = ("/..", "/%2e%2E", "/.%2e?a=b", "/./a", "/.\t.", "/.. ", "\\..")
    others = (f"{path}#/messages", url + path, url.removeprefix("http:") + path, path[1:], "")
    for it in (*(f"{path}/messages{end}" for end in ends), *others):
        client.ask("request", method="DELETE", path=it).error("InvalidArgument")
    equal(scene.proxy.record, [])
    target = "/v1/queues?contains=a/../b%20%23%26"
    client.ask("request", method="GET", path=target).ok()
    equal([it.target for it in scene.proxy.record], [target])


@scenario
def a_request_that_http_cannot_carry_is_refused(scene: Scene):
    client = scene.client()
    for method in ("FETCH", "CONNECT", "TRACE"):
        client.ask("request", method=method, path="/v1/queues").error("InvalidArgument")
    long = "/v1/queues?prefix=" + "x" * 65_000
    client.ask("request", method="GET", path=long).error("InvalidArgument")
    for header in ("Content-Length: 5", "Transfer-Encoding: gzip", "Accept-Encoding: gzip"):
        client.ask("request", method="GET", path="/v1/me", header=header).error("InvalidArgument")
    equal(scene.proxy.record, [])


@scenario
def a_redirect_is_not_followed(scene: Scene):
    client, queue = scene.client(), scene.queue()
    scene.proxy.on(queue, answer=Answer(307, b"", {"location": f"{scene.proxy.urls[0]}/v1/me"}))
    client.ask("request", method="GET", path=f"/v1/queues/{queue}").error("BadAddress")
    equal(len(scene.proxy.record), 1)


@scenario
def an_error_of_head_is_known_by_its_status(scene: Scene):
    scene.pretend_nodes(2)
    client = scene.client()
    client.ask("request", method="HEAD", path=f"/v1/queues/{scene.queue()}").ok()
    client.ask("request", method="HEAD", path="/v1/queues/absent").error("NotFound", "http_404")
    client.ask("request", method="HEAD", path="/v1/queues?bad=1").error("Refused", "http_400")
    equal(len({it.url for it in scene.proxy.record}), 1)


@scenario
def errors_name_the_refused_fields(scene: Scene):
    client, queue = scene.client(), scene.queue()
    body = {"retention_seconds": 0, "wait_seconds": 99}
    put = client.ask("request", method="PUT", path=f"/v1/queues/{queue}", body=body)
    error = put.error("Refused")
    equal(error["pointer"], "/retention_seconds")
    equal([error["text"].count(f"(at /{it})") for it in body], [1, 1])

    good = client.publish({"queue": queue}, "a1")
    error = client.publish({"queue": queue}, "b1", subject="a\tb").error("Refused")
    equal((error["pointer"], "(at /subject)" in error["text"]), ("/subject", True))
    good.ok()


@scenario
def a_long_poll_may_outlast_the_timeouts(scene: Scene):
    client = scene.client(timeout=9, request_timeout=3)
    poll = {"method": "POST", "path": f"/v1/queues/{scene.queue()}/receive"}
    equal(client.ask("request", **poll, body={"wait_seconds": 10}, wait=30).ok()["messages"], [])
    equal(len(scene.proxy.record), 1)
