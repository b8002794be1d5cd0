"""Keys and renewed certificates, proxies, slow links, and other needs of an application."""

import re
import secrets
import subprocess
import time
import tomllib
from pathlib import Path

from harness.brokers import ENVIRONMENT, Node, data_folder
from harness.driver import Call, Driver
from harness.network import ForwardProxy, slow_link
from harness.proxy import problem
from harness.scene import Scene, equal, scenario

from .connecting import start_with_tokens

# The libraries have one version, but their registries spell its suffix differently.
MANIFEST = Path(__file__).resolve().parents[3] / "broker/clients/rust/Cargo.toml"
# A transfer takes 11 s, and so outlasts both timeouts.
SLOW_CLIENT, SLOW_RATE, SLOW_TEXT = {"timeout": 9, "request_timeout": 3}, 80_000, "x" * 880_000


def start_with_users(scene: Scene, *names: str) -> tuple[Node, Path]:
    """Returns a broker with TLS, and the folder with `user-NAME.pem` for each user."""
    folder = data_folder(scene.stack)
    for name in names:
        command = [scene.binary, "cert", "user", folder, name]
        subprocess.run(command, check=True, capture_output=True, env=ENVIRONMENT)
    node = start_with_tokens(scene, "--tls-self-signed", "--client-ca", f"{folder}/ca.pem")
    for name in names:
        node.call("PUT", f"/v1/users/{name}", {"policies": ["publisher"]})
    return node, folder


def split_pem(file: Path) -> tuple[str, str]:
    """The certificate and the key."""
    certificate, end, key = file.read_text().partition("-----END CERTIFICATE-----\n")
    return certificate + end, key


def user(client: Driver) -> str:
    return client.ask("request", method="GET", path="/v1/me").ok()["user"]["name"]


@scenario
def a_key_can_be_in_its_own_file_and_is_renewed_with_its_certificate(scene: Scene):
    node, folder = start_with_users(scene, "ann", "bob")
    cert, key = folder / "tls.crt", folder / "tls.key"
    ann, bob = (split_pem(folder / f"user-{it}.pem") for it in ("ann", "bob"))
    cert.write_text(ann[0])
    client, options = scene.driver(), {"urls": [node.url], "ca": str(node.ca), "cert": str(cert)}
    scene.connect(client, **options, key=str(key)).error("CertificateError", "bad_certificate")
    key.write_text(ann[1])
    scene.connect(client, **options, key=str(key)).ok()
    equal(user(client), "ann")
    # The files are replaced one after the other, so for a while they do not match.
    cert.write_text(bob[0])
    time.sleep(1.5)
    equal(user(client), "ann")
    key.write_text(bob[1])
    client.until("the new certificate", lambda: user(client) == "bob")


@scenario
def renewed_certificates_are_used_and_a_half_written_one_is_not(scene: Scene):
    node, folder = start_with_users(scene, "ann", "bob", "eve")
    ann, bob, eve = ((folder / f"user-{it}.pem").read_text() for it in ("ann", "bob", "eve"))
    cert, ca = folder / "client.pem", folder / "trusted.pem"
    cert.write_text(ann)
    ca.write_text((folder / "ca.pem").read_text())
    client = scene.client(urls=[node.url], ca=str(ca), cert=str(cert))
    client.ask("request", method="GET", path="/v1/me").error("CertificateError")
    ca.write_text(node.ca.read_text())
    equal(user(client), "ann")

    cert.write_text(bob[: len(bob) // 2])
    time.sleep(1.5)
    equal(user(client), "ann")
    cert.write_text(bob)
    client.until("the new certificate", lambda: user(client) == "bob")

    # A 401 makes the library look at once, however recently it has looked.
    node.call("DELETE", "/v1/users/bob")
    client.ask("request", method="GET", path="/v1/me").error("AuthError")
    cert.write_text(eve)
    equal(user(client), "eve")


def proxy_variables(**values: str) -> dict[str, str]:
    """The standard variables in both cases, so that the user's own have no effect."""
    values = dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"), "") | values
    return values | {name.lower(): value for name, value in values.items()}


def publish_at(scene: Scene, client: Driver, url: str, node: Node) -> None:
    queue = f"q-{secrets.token_hex(6)}"
    node.call("PUT", f"/v1/queues/{queue}", {})
    scene.connect(client, urls=[url], **({"ca": str(node.ca)} if node.is_tls else {})).ok()
    for name in ("a1", "a2"):
        client.publish({"queue": queue}, name).ok()
    equal(len(client.ask("receive", queue=queue, max=10, wait=0).ok()), 2)


@scenario
def http_and_https_go_through_the_configured_proxy(scene: Scene):
    plain, (secure,) = scene.broker, scene.start_brokers(1, "--tls-self-signed")
    secret = secrets.token_hex(8)
    guarded = ForwardProxy(scene.stack, f"ann:{secret}")
    for_http, for_https = ForwardProxy(scene.stack), ForwardProxy(scene.stack)
    named = scene.driver(MILLRACE_PROXY=guarded.url.replace("//", f"//ann:{secret}@"))
    standard = proxy_variables(HTTP_PROXY=for_http.url, HTTPS_PROXY=for_https.url)
    from_env = scene.driver(MILLRACE_PROXY="env", **standard)
    for client, proxies in ((named, (guarded, guarded)), (from_env, (for_http, for_https))):
        # Nothing listens at these URLs, so only the proxy can reach the broker.
        http, https = scene.closed_url(), scene.closed_url().replace("http", "https")
        publish_at(scene, client, proxies[0].route(http, plain.port), plain)
        publish_at(scene, client, proxies[1].route(https, secure.port), secure)
    equal({method for method, _ in for_https.record}, {"CONNECT"})
    assert secret not in named.log()


@scenario
def a_proxy_is_not_used_for_its_exceptions_or_without_being_asked_for(scene: Scene):
    proxy = ForwardProxy(scene.stack)
    proxy.route(scene.broker.url, scene.broker.port)
    for variables in (
        {"MILLRACE_PROXY": proxy.url, "MILLRACE_NO_PROXY": "corp.example, 127.0.0.0/8"},
        {"MILLRACE_PROXY": "env", **proxy_variables(HTTP_PROXY=proxy.url, NO_PROXY="127.0.0.1")},
        proxy_variables(HTTP_PROXY=proxy.url),
    ):
        publish_at(scene, scene.driver(**variables), scene.broker.url, scene.broker)
        equal((variables, proxy.record), (variables, []))
    client = scene.driver(MILLRACE_PROXY=proxy.url, MILLRACE_NO_PROXY="corp.example,127.0.0.2")
    publish_at(scene, client, scene.broker.url, scene.broker)
    assert proxy.record, "an exception for other hosts was applied"


@scenario
def a_bad_proxy_is_named_without_its_password(scene: Scene):
    secret = secrets.token_hex(8)
    client = scene.driver(
        MILLRACE_PROXY=scene.closed_url().replace("http://", f"socks5://ann:{secret}@")
    )
    error = scene.connect(client).error("BadAddress", "bad_address")
    assert "MILLRACE_PROXY" in error["text"], error
    assert secret not in error["text"] + client.log()


@scenario
def a_slow_upload_that_makes_progress_does_not_time_out(scene: Scene):
    url, queue = slow_link(scene.stack, scene.proxy.urls[0], SLOW_RATE), scene.queue()
    scene.client(urls=[url], **SLOW_CLIENT).publish({"queue": queue}, "a1", text=SLOW_TEXT).ok()
    equal(scene.ids(queue), ["a1"])


@scenario
def a_slow_download_that_makes_progress_does_not_time_out(scene: Scene):
    url, queue = slow_link(scene.stack, scene.proxy.urls[0], SLOW_RATE), scene.queue()
    client = scene.client()
    client.publish({"queue": queue}, "a1", text=SLOW_TEXT).ok()
    scene.connect(client, urls=[url], **SLOW_CLIENT).ok()
    (message,) = client.ask("receive", queue=queue, max=1, wait=1, lease=600).ok()
    equal((message["text"], message["receive_count"]), (SLOW_TEXT, 1))


@scenario
def every_request_names_the_library_and_its_version(scene: Scene):
    client, queue = scene.client(), scene.queue()
    client.publish({"queue": queue}, "a1").ok()
    client.ask("request", method="GET", path="/v1/me").ok()
    scene.work(client, queue)
    client.call(1).finish("reject", reason="any")
    scene.wait_until_empty(queue)
    version = tomllib.loads(MANIFEST.read_text())["package"]["version"].partition("-")[0]
    (agent,) = {it.headers.get("user-agent", "") for it in scene.proxy.record}
    assert re.fullmatch(rf"millrace-{scene.language}/{re.escape(version)}\S*", agent), agent


@scenario
def a_worker_can_work_until_its_queue_is_empty(scene: Scene):
    client, queue = scene.client(), scene.queue()
    client.on_call = Call.finish
    scene.work(client, queue, until_empty=True).ok()
    names = [f"a{n}" for n in range(10)]
    scene.fill(queue, *names)
    # A receive that fails says nothing about the queue.
    scene.proxy.on("receive", answer=problem(503, "no_quorum"))
    scene.work(client, queue, concurrency=3, until_empty=True).ok()
    equal((sorted(it.id for it in client.calls), scene.ids(queue)), (names, []))
    assert not scene.proxy.requests("receive")[-1].json.get("wait_seconds")


@scenario
def a_queue_is_not_empty_while_the_worker_holds_a_message(scene: Scene):
    """A receive finds nothing until the ack of a1 has arrived, because a2 has the same key."""
    client, queue = scene.client(), scene.queue(kind="fifo")
    scene.fill(queue, "a1", "a2", "a3")
    ack = scene.proxy.on(lambda it: it.verb in ("ack", "receive") and it.acks, hold_request=True)
    worker = scene.work(client, queue, concurrency=4, ordered=True, until_empty=True)
    first = client.call(1)
    time.sleep(1)
    client.on_call = Call.finish
    first.finish()
    ack.wait()
    time.sleep(1)
    ack.release()
    worker.ok()
    equal(([it.id for it in client.calls], scene.ids(queue)), (["a1", "a2", "a3"], []))


@scenario
def a_queue_is_not_empty_while_its_rate_limit_holds_messages_back(scene: Scene):
    client, queue = scene.client(), scene.queue(max_received_per_second=1)
    names = ["a1", "a2", "a3", "a4"]
    scene.fill(queue, *names)
    client.on_call = Call.finish
    # A failure to read the counters says nothing about the queue.
    failure = scene.proxy.on(queue, answer=problem(503, "no_quorum"))
    scene.work(client, queue, until_empty=True).ok()
    equal((sorted(it.id for it in client.calls), scene.ids(queue)), (names, []))
    equal(len(failure.seen), 1)


@scenario
def a_stop_ends_the_wait_for_a_paused_queue_to_be_empty(scene: Scene):
    client, queue = scene.client(), scene.queue(paused=True)
    scene.fill(queue, "a1")
    worker = scene.work(client, queue, until_empty=True)
    client.until("three looks", lambda: len(scene.proxy.requests(queue)) >= 3 or worker.line)
    equal(worker.line, None)
    client.ask("close").ok()
    worker.ok()
    equal(scene.ids(queue), ["a1"])


@scenario
def a_worker_that_cannot_read_its_queue_takes_an_empty_receive_as_the_end(scene: Scene):
    node = start_with_tokens(scene)
    queue = scene.queue(paused=True)
    scene.fill(queue, "a1")
    node.call("PUT", "/v1/users/ann", {"policies": ["consumer"]})
    client = scene.client(token=node.call("POST", "/v1/users/ann/keys", {})["token"])
    scene.work(client, queue, until_empty=True).ok()
    equal([it.answer and it.answer.status for it in scene.proxy.requests(queue)], [403])


@scenario
def lone_and_concurrent_calls_are_each_stored_once(scene: Scene):
    """After a large batch, a library may linger for callers that never come."""
    client, queue, names = scene.client(), scene.queue(), []
    for turn, callers in enumerate((1, 64, 64, 1, 64, 7, 1, 1)):
        batch = [f"{turn}-{n}" for n in range(callers)]
        replies = [client.publish({"queue": queue}, it) for it in batch]
        equal([it.ok()["id"] for it in replies], batch)
        names += batch
    equal(scene.ids(queue), names)
    equal(sum(len(it.json) for it in scene.proxy.record), len(names))
