"""Addresses, failover, tokens, certificates, and the `request` method (rule 1)."""

import math
import secrets
import ssl
import subprocess

from harness.brokers import ENVIRONMENT, Node, data_folder
from harness.driver import Call
from harness.network import dead_end
from harness.proxy import Answer, problem
from harness.scene import Scene, equal, scenario
from harness.waiting import eventually

from .producing import pass_events_unchanged

HTML = {"content-type": "text/html"}


def start_with_tokens(scene: Scene, *flags: str) -> Node:
    file = data_folder(scene.stack) / "tokens"
    file.touch(0o600)
    file.write_text(secrets.token_hex(24))
    (node,) = scene.start_brokers(1, "--operator-tokens", str(file), *flags)
    node.token = file.read_text()
    return node


@scenario
def a_client_starts_at_a_random_node(scene: Scene):
    scene.pretend_nodes(3)
    client = scene.driver()
    for _ in range(25):
        scene.connect(client).ok()
        client.ask("request", method="GET", path="/v1/cluster").ok()
        client.ask("close").ok()
        if len({it.url for it in scene.proxy.record}) > 1:
            return
    raise AssertionError("25 clients started at the same node")


@scenario
def a_client_moves_on_from_a_node_that_fails_or_is_frozen(scene: Scene):
    scene.pretend_nodes(2)
    client = scene.client(urls=[*scene.proxy.urls, scene.closed_url()], request_timeout=2)
    queue = scene.queue()
    faults = [
        {"answer": Answer(502, b"<h1>Bad Gateway</h1>", HTML)},
        {"answer": problem(503, "no_quorum", 1)},
        {"answer": problem(504, "outcome_unknown")},
        {"drop": True},
        {"hold_request": True},
    ]
    for number, fault in enumerate(faults):
        before = len(scene.proxy.record)
        scene.proxy.on("messages", **fault)
        client.publish({"queue": queue}, f"a{number}").ok()
        first, second = scene.proxy.record[before : before + 2]
        assert first.url != second.url, f"it stayed after {fault}"
        equal((second.key, second.body), (first.key, first.body))
    equal(scene.ids(queue), [f"a{n}" for n in range(len(faults))])


@scenario
def a_frozen_node_does_not_use_up_a_short_timeout(scene: Scene):
    scene.pretend_nodes(2)
    client, queue = scene.client(timeout=15, request_timeout=80), scene.queue()
    scene.proxy.on("messages", hold_request=True)
    client.publish({"queue": queue}, "a1").ok()
    equal(scene.ids(queue), ["a1"])


@scenario
def a_wrong_address_is_named(scene: Scene):
    client, to, secret = scene.driver(), {"queue": "any"}, secrets.token_hex(8)
    url, closed = scene.proxy.urls[0], scene.closed_url()
    with_password = url.replace("//", f"//user:{secret}@")
    for urls in ([], ["127.0.0.1"], [url.replace("http", "ftp")], [with_password]):
        error = scene.connect(client, urls=urls).error("BadAddress", "bad_address")
        assert secret not in error["text"]
    scene.connect(client, urls=[url, closed.replace("http", "https")]).error("BadAddress")

    scene.connect(client, urls=[closed], timeout=3).ok()
    replies = [client.publish(to, f"a{n}") for n in range(3)]
    for reply in replies:
        assert closed.partition("//")[2] in reply.error("Unavailable", "unreachable")["text"]

    scene.connect(client, urls=[scene.broker.url.replace("http", "https")]).ok()
    client.publish(to, "a1").error("BadAddress")
    scene.connect(client).ok()
    for status in (200, 404):
        other = scene.proxy.on(bool, times=math.inf, answer=Answer(status, b"<p>A shop</p>", HTML))
        client.publish(to, "a1").error("BadAddress")
        scene.work(client, "any").error("BadAddress")
        other.release()


@scenario
def a_cut_connection_leaves_doubt_only_after_the_handshake(scene: Scene):
    purge = {"method": "POST", "path": "/v1/queues/any/purge"}
    client = scene.client(urls=[dead_end(scene.stack)], timeout=3)
    client.publish({"queue": "any"}, "a1").error("Unavailable", "unreachable")
    client.ask("request", **purge).error("Unavailable", "unreachable")

    (node,) = scene.start_brokers(1, "--tls-self-signed")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(node.ca, node.ca.with_name("key.pem"))
    scene.connect(client, urls=[dead_end(scene.stack, tls)], ca=str(node.ca)).ok()
    client.ask("request", **purge).error("OutcomeUnknown")


@scenario
def a_wrong_token_is_named_but_never_shown(scene: Scene):
    start_with_tokens(scene)
    queue, client, secret = scene.queue(), scene.driver(), secrets.token_hex(24)
    texts = []
    for options in ({}, {"token": secret}, {"token": f"{secret}\n{secret}"}):
        connected = scene.connect(client, **options)
        if "error" in client.until("the reply to connect", lambda it=connected: it.line):
            texts.append(connected.error("AuthError")["text"])
            continue
        texts.append(client.publish({"queue": queue}, "a1").error("AuthError")["text"])
        texts.append(scene.work(client, queue).error("AuthError")["text"])
    assert secret not in "".join(texts) + client.log()
    equal(scene.ids(queue), [])


@scenario
def a_token_is_rotated_under_a_worker_that_cannot_read_its_queues_configuration(scene: Scene):
    node = start_with_tokens(scene)
    queue, file = scene.queue(kind="fifo"), data_folder(scene.stack) / "token"
    node.call("PUT", "/v1/users/ann", {"policies": ["consumer"]})
    old, new = (node.call("POST", "/v1/users/ann/keys", {}) for _ in range(2))
    file.write_text(old["token"])
    client = scene.client(token_file=str(file))
    client.publish({"queue": queue}, "a0", key="a").error("AuthError", "forbidden")
    # The token changes while a request with the old one is on its way.
    held = scene.proxy.on("receive", hold_request=True)
    client.on_call = Call.finish
    worker = scene.work(client, queue, ordered=True)
    held.wait()
    file.write_text(new["token"])
    node.call("DELETE", f"/v1/users/ann/keys/{old['id']}")
    held.release()
    equal(eventually("the refusal", lambda: held.wait().answer).status, 401)
    scene.fill(queue, "a1")
    client.until("the message", lambda: client.calls or worker.line)
    equal(worker.line, None)
    scene.wait_until_empty(queue)
    equal([it.id for it in client.calls], ["a1"])


@scenario
def a_token_file_that_is_empty_for_a_while_is_waited_out(scene: Scene):
    node = start_with_tokens(scene)
    queue, file = scene.queue(), data_folder(scene.stack) / "token"
    file.write_text("\n")
    client, hasty = (scene.client(token_file=str(file), timeout=it) for it in (240, 2))
    worker, sent = scene.work(client, queue), client.publish({"queue": queue}, "a1")
    error = hasty.publish({"queue": queue}, "b1").error("AuthError", "bad_token")
    assert "the token is empty" in error["text"], error
    client.until("a warning", lambda: "the token is empty" in client.log())
    file.write_text(node.token)
    sent.ok()
    equal((client.call(1).id, worker.line), ("a1", None))


@scenario
def the_policy_consumer_allows_all_that_a_worker_does(scene: Scene):
    node = start_with_tokens(scene)
    queue = scene.queue()
    node.call("PUT", "/v1/users/ann", {"policies": ["consumer"]})
    client = scene.client(token=node.call("POST", "/v1/users/ann/keys", {})["token"])
    scene.fill(queue, "a1", "b1", "c1")
    worker = scene.work(client, queue)
    for number, outcome in enumerate(("ack", "reject", "fail"), 1):
        client.call(number).finish(outcome, reason="any")
    last = client.call(4)
    client.ask("extend", queue=queue, receipts=[last.message["receipt"]], lease=600).ok()
    client.ask("stop", grace=1)
    last.wait_for_cancellation()
    last.finish()
    worker.ok()
    equal(len(scene.take(queue)), 1)


@scenario
def tls_works_with_a_private_authority_and_a_client_certificate(scene: Scene):
    folder = data_folder(scene.stack)
    for authority in ("users", "others"):
        command = [scene.binary, "cert", "user", folder / authority, "ann"]
        subprocess.run(command, check=True, capture_output=True, env=ENVIRONMENT)
    node = start_with_tokens(scene, "--tls-self-signed", "--client-ca", f"{folder}/users/ca.pem")
    node.call("PUT", "/v1/users/ann", {"policies": ["publisher"]})
    trusting, to = {"urls": [node.url], "ca": str(node.ca)}, {"queue": scene.queue()}
    pass_events_unchanged(scene, client := scene.client(**trusting, token=node.token))

    scene.connect(client, **trusting, cert=f"{folder}/users/user-ann.pem").ok()
    client.publish(to, "a1").ok()
    scene.connect(client, **trusting, cert=f"{folder}/missing.pem").error("CertificateError")
    for options in ({}, {"ca": f"{folder}/others/ca.pem"}):
        scene.connect(client, urls=[node.url], token=node.token, **options).ok()
        client.publish(to, "a2").error("CertificateError", "bad_certificate")
        scene.work(client, to["queue"]).error("CertificateError")
    scene.connect(client, urls=[node.url.replace("https", "http")]).ok()
    scene.work(client, to["queue"]).error("BadAddress")
    # TLS 1.3 refuses a client after the handshake, and a reset can then hide the alert.
    scene.connect(client, **trusting, cert=f"{folder}/others/user-ann.pem").ok()
    scene.work(client, to["queue"]).error("CertificateError", "bad_certificate")
    # Without the alert, that attempt is in doubt (rule 5).
    sent = client.publish(to, "a3")
    failure = client.until("the refusal", lambda: sent.line)["error"]
    assert failure["kind"] in ("CertificateError", "OutcomeUnknown"), failure
    assert "bad_certificate" in failure["text"], failure
    equal(scene.ids(to["queue"]), ["a1"])


@scenario
def request_reaches_any_route_and_repeats_only_what_is_safe(scene: Scene):
    client, queue = scene.client(), scene.queue()
    path = f"/v1/queues/{queue}"
    scene.proxy.on(queue, drop=True)
    client.ask("request", method="PUT", path=path, body={"visibility_seconds": 77}).ok()
    scene.proxy.on(queue, drop=True)
    equal(client.ask("request", method="GET", path=path).ok()["visibility_seconds"], 77)
    listed = client.ask("request", method="GET", path=f"/v1/queues?prefix={queue}").ok()
    equal([it["name"] for it in listed["items"]], [queue])

    purge = {"method": "POST", "path": f"{path}/purge"}
    scene.proxy.on("purge", answer=problem(503, "no_quorum", 1))
    scene.proxy.on("purge", drop=True)
    client.ask("request", **purge).error("OutcomeUnknown")
    equal(len(scene.proxy.requests("purge")), 2)
    scene.fill(queue, "a1")
    scene.proxy.on("purge", drop=True)
    equal(client.ask("request", **purge, idempotent=True).ok(), {"purged": 1})

    client.ask("request", method="DELETE", path=path).ok()
    error = client.ask("request", method="GET", path=path).error("NotFound", "queue_not_found")
    answer = scene.proxy.record[-1].answer
    equal((error["status"], error["request_id"]), (404, answer.headers["x-request-id"]))
