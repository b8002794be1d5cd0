"""The client, and its topics and queues."""

import inspect
import math
import os
import re
import uuid
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote, urlencode

from . import _errors as errors
from ._errors import Error, LeaseLost
from ._events import Accepted, EventOptions, Message, build_event, key_of
from ._handlers import Handler
from ._leases import Leases, cut
from ._pool import Options
from ._runtime import Future
from ._session import Sessions, all_done, drain_if_exiting
from ._tracing import start_send
from ._transport import Retries, Settings, check_urls, encode, tls_context
from ._worker import Worker

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client:
    """A connection to a broker, for any number of threads and event loops. Times are in seconds.

    `urls` are the nodes. A `token` function is called for each request. `ca` and `cert` are PEM
    files: the authority to trust, and the client's certificate with its key. These and `account`
    default to the variables of the CLI.

    A call is retried for `timeout`, which must stay well below `deduplication_seconds`. A node
    that is silent for `request_timeout`, or a third of `timeout`, is left for the next. With
    `follow_leader`, requests for a topic or queue go to the URL of the node that leads it.
    """

    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        account: str | None = None,
        timeout: float = 60,
        request_timeout: float = 10,
        buffer_bytes: int = 32 << 20,
        follow_leader: bool = True,
    ) -> None:
        if not (timeout > 0 and 0 < request_timeout < math.inf and buffer_bytes > 0):
            raise ValueError("timeout, request_timeout and buffer_bytes must be positive")
        if urls is None:
            urls = _variable("SERVER") or "http://127.0.0.1:7440"
        nodes = check_urls(urls.split(",") if isinstance(urls, str) else urls)
        if token is None:
            file = _variable("TOKEN_FILE")
            token = Path(file).read_text if file else _variable("TOKEN")
        ca_file = os.fspath(ca) if ca else _variable("CA")
        cert_file = os.fspath(cert) if cert else _variable("CERT")
        tls = tls_context(nodes[0], ca_file, cert_file)
        account, limit = account or _variable("ACCOUNT"), min(request_timeout, timeout / 3)
        self._timeout = timeout
        self._sessions = Sessions(
            Settings(
                nodes,
                token,
                account,
                tls,
                bool(cert_file),
                timeout,
                limit,
                buffer_bytes,
                follow_leader,
            )
        )

    def topic(self, name: str) -> "Topic":
        return Topic(self, name)

    def queue(self, name: str) -> "Queue":
        return Queue(self, name)

    def request(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Mapping[str, str | int | bool | None] | None = None,
        headers: Mapping[str, str] | None = None,
        idempotent: bool | None = None,
        wait: float = 0,
    ) -> Future[Any]:
        """Calls any route except a stream. `body` and the result are JSON values, or else bytes.

        A POST whose outcome is unknown fails with `OutcomeUnknown`, unless you declare it
        `idempotent`. All its attempts have the same `Idempotency-Key`. `wait` extends the timeouts
        by the seconds that the broker may take on purpose, as in a long poll.
        """
        if not 0 <= wait < math.inf:
            raise ValueError("wait must be finite, and cannot be negative")
        if query := {k: v for k, v in (query or {}).items() if v is not None}:
            pairs = {k: str(v).lower() if isinstance(v, bool) else v for k, v in query.items()}
            path += ("&" if "?" in path else "?") + urlencode(pairs)
        method, session = method.upper(), self._sessions.current()
        content = body if body is None or isinstance(body, bytes) else encode(body)
        fields = {"idempotency-key": str(uuid.uuid4())} if method == "POST" else {}
        fields |= {name.lower(): value for name, value in (headers or {}).items()}
        _check_request(method, path, fields)
        is_read = method in ("GET", "HEAD", "OPTIONS")
        if idempotent is None:
            idempotent = is_read or method in ("PUT", "DELETE")

        async def call() -> Any:
            retries = Retries(self._timeout + wait, has_effect=not is_read)
            while True:
                try:
                    return (
                        await session.transport.attempt(method, path, content, fields, wait=wait)
                    ).checked()
                except Error as error:
                    if error._in_doubt and not idempotent:
                        raise errors.unknown(error) from error
                    await retries.after(error)

        return (
            session.runtime.submit(call(), cancellable=True) if is_read else session.finish(call())
        )

    def flush(self) -> None:
        """Waits until the events and changes submitted so far have their results."""
        self._flush().result()

    async def aflush(self) -> None:
        await self._flush()

    def close(self) -> None:
        """Stops the workers, flushes, and closes the connections."""
        self._sessions.close().result()

    async def aclose(self) -> None:
        await self._sessions.close()

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "Self":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _flush(self) -> Future[None]:
        session = self._sessions.current()
        return session.runtime.submit(all_done(session.unfinished()))


_OWN_HEADERS = re.compile(
    "accept-encoding|connection|content-length|expect|host|transfer-encoding|upgrade"
)


def _check_request(method: str, path: str, headers: Mapping[str, str]) -> None:
    """Refuses what would reach another route, never end, or have an effect as a read."""
    if not re.fullmatch("GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE", method):
        raise ValueError("the method must be GET, HEAD, OPTIONS, POST, PUT, PATCH or DELETE")
    if len(path) > 65_000:
        raise ValueError("the path and query may have at most 65000 bytes")
    if any(_OWN_HEADERS.fullmatch(it) for it in headers):
        raise ValueError("the library sets the headers for framing and encoding itself")
    route = unquote(path.partition("?")[0])
    if not re.fullmatch(r"/(?!/)[!-~]*", path) or re.search(r"[#\\]", path):
        raise ValueError("the path must start with one / and be percent-encoded, as in /v1/queues")
    if {".", ".."} & set(route.split("/")):
        raise ValueError("a path cannot have the segment . or ..")
    accept = headers.get("accept", "").lower()
    if re.fullmatch("/v1/queues/[^/]+/stream", route) or "text/event-stream" in accept:
        raise ValueError("a stream has no end; use receive or a worker, or poll the route")
    if (
        method != "POST"
        and not route.startswith("/v1/")
        and re.search("[?&]Action=", unquote(path))
    ):
        raise ValueError("an Action of the AWS or CMQ API may have an effect; use POST")
    # httpx would refuse it with an error that looks like a broken connection.
    for name, value in headers.items():
        if not re.fullmatch(r"[\w.-]+\n([!-~]([\t -~]*[!-~])?)?", f"{name}\n{value}", re.ASCII):
            raise ValueError(f"the header {name!r} is malformed")


def _variable(name: str) -> str | None:
    return os.environ.get(f"MILLRACE_{name}") or None


class _Destination:
    _KIND: str

    def __init__(self, client: Client, name: str) -> None:
        # A URL resolves these, which would make a request one for another route.
        if name in (".", ".."):
            raise ValueError("a name cannot be . or ..")
        self.name, self._client = name, client
        self._path = f"/v1/{self._KIND}/{quote(name, safe=':')}"

    def _add(self, data: object, options: EventOptions) -> Future[Accepted]:
        event = build_event(data, options)
        end_span = start_send(self.name, event)
        try:
            producer = self._client._sessions.current().producer
            path, is_bytes = f"{self._path}/messages", "data_base64" in event
            future = producer.add(path, encode(event), key_of(event), is_bytes)
        except BaseException as error:
            end_span(error)
            raise
        future.add_done_callback(lambda it: end_span(it.exception()))
        drain_if_exiting()
        return future


class Topic(_Destination):
    """A topic. Creating this object sends no request."""

    _KIND = "topics"

    def publish(self, data: object = None, **options: "Unpack[EventOptions]") -> Future[Accepted]:
        """Publishes JSON data, text or bytes. Concurrent calls share a request.

        Blocks while the buffer is full, except on an event loop: await the result there.
        """
        return self._add(data, options)


class Queue(_Destination):
    """A queue. Creating this object sends no request.

    The methods that settle take messages or receipts, and fail with `LeaseLost` if leases ended.
    """

    _KIND = "queues"

    def send(self, data: object = None, **options: "Unpack[EventOptions]") -> Future[Accepted]:
        """Like `Topic.publish`."""
        return self._add(data, options)

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        ordered: bool = False,
        lease: int = 30,
        handler_timeout: float = 3600,
        grace: float = 20,
    ) -> Worker:
        """A worker that acks a message if `handler` returns, and nacks it if that raises.

        Set `ordered` for a FIFO queue. `lease` replaces the queue's `visibility_seconds`, and is
        extended while a handler runs. A handler is cancelled after `handler_timeout`, and `grace`
        after a stop.
        """
        if not callable(handler):
            raise TypeError("the handler must be a function that takes a message")
        if inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
            raise TypeError("the handler cannot be a generator: calling one does not run it")
        if not (isinstance(concurrency, int) and 1 <= concurrency <= 1000):
            raise ValueError("concurrency must be an integer from 1 to 1000")
        if not (isinstance(lease, int) and 3 <= lease <= 43_200):
            raise ValueError("lease must be an integer from 3 to 43200")
        if not (handler_timeout > 0 and grace >= 0):
            raise ValueError("handler_timeout must be positive, and grace cannot be negative")
        options = Options(concurrency, ordered, lease, handler_timeout, grace)
        return Worker(self._client._sessions, self.name, self._path, handler, options)

    def receive(
        self, max: int = 1, *, wait: int = 0, lease: int | None = None
    ) -> Future[list[Message]]:
        """Leases up to `max` messages, waiting up to `wait` seconds for the first.

        Nothing extends these leases. Cancelling the future ends the wait.
        """
        session = self._client._sessions.current()
        name = str(uuid.uuid4()) if wait else None
        fields = {"max": max, "wait_seconds": wait, "visibility_seconds": lease, "attempt": name}

        async def call() -> list[Message]:
            leases = Leases(session.transport, self._path)
            retries = Retries(self._client._timeout + wait, has_effect=False)
            while True:
                try:
                    response = await leases.post("receive", fields)
                    return [Message(it) for it in response.field("messages")]
                except Error as error:
                    await retries.after(error)

        return session.runtime.submit(call(), cancellable=True)

    def ack(self, *messages: Message | str) -> Future[None]:
        """Deletes the messages."""
        return self._settle("ack", messages)

    def nack(
        self, *messages: Message | str, delay: int | None = None, reason: str | None = None
    ) -> Future[None]:
        """Returns the messages after `delay` seconds, by default the queue's `retry_seconds`."""
        return self._settle("nack", messages, delay_seconds=delay, reason=cut(reason))

    def reject(self, *messages: Message | str, reason: str | None = None) -> Future[None]:
        """Dead-letters the messages, or deletes them if there is no dead-letter queue."""
        return self._settle("reject", messages, reason=cut(reason))

    def extend(self, *messages: Message | str, lease: int) -> Future[None]:
        """Makes the leases end `lease` seconds from now."""
        return self._settle("extend", messages, visibility_seconds=lease)

    def release(self, *messages: Message | str) -> Future[None]:
        """Returns messages that were not tried, so that their receive does not count."""
        return self._settle("release", messages)

    def _settle(self, verb: str, messages: Sequence[Message | str], **fields: Any) -> Future[None]:
        receipts = [it if isinstance(it, str) else it.receipt for it in messages]
        session = self._client._sessions.current()

        async def call() -> None:
            retries, leases = Retries(self._client._timeout), Leases(session.transport, self._path)
            if lost := await leases.settle(verb, receipts, fields, retries):
                detail = f"{len(lost)} of {len(receipts)} receipts have no lease"
                error = LeaseLost(detail, next(iter(lost.values())))
                error.receipts = list(lost)
                # An attempt without a response may be what ended the leases.
                is_unknown = retries.in_doubt and verb not in ("ack", "extend")
                raise errors.unknown(error) if is_unknown else error

        return session.finish(call())
