"""The client, and its topics and queues."""

import math
import os
import re
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, overload
from urllib.parse import quote, unquote, urlencode

from . import _errors as errors
from ._addresses import parse_urls
from ._errors import Error, LeaseLost
from ._events import Accepted, EventOptions, Message, build_event, encode_event, key_of
from ._future import Future, running
from ._handlers import BatchHandler, Callbacks, ErrorHook, Handler
from ._json import Decoder, Encoder, encode
from ._leases import Leases, cut
from ._log import warn_of
from ._options import Seconds, checks_options, to_seconds, whole_seconds
from ._producer import Report
from ._receive import Receive
from ._scope import EarlierSends, own, own_settlement
from ._session import Sessions, drain_if_exiting
from ._tls import Tls
from ._tracing import start_send
from ._transport import Retries, Settings
from ._worker import Worker
from ._worker_options import Options

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client:
    """A connection to a broker, for any number of threads and event loops. Times are in seconds.

    `urls` are the nodes. A `token` function is called for each request. `ca` and `cert` are PEM
    files: the authority to trust, and the client's certificate. These and `account` default to
    the variables of the CLI. `key` is the file of the private key, unless `cert` includes it.

    A call is retried for `timeout`, which must stay well below `deduplication_seconds`. A node
    that is silent for `request_timeout`, or a third of `timeout`, is left for the next. With
    `follow_leader`, requests for a topic or queue go to the URL of the node that leads it.

    `encoder` turns an event's data into JSON text, unless that is `str`, `bytes` or None.
    `decoder` turns the JSON text of a message into its `data`.
    """

    @checks_options
    def __init__(
        self,
        urls: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        cert: str | os.PathLike[str] | None = None,
        key: str | os.PathLike[str] | None = None,
        account: str | None = None,
        timeout: float = 60,
        request_timeout: float = 10,
        buffer_bytes: int = 32 << 20,
        follow_leader: bool = True,
        encoder: Encoder | None = None,
        decoder: Decoder | None = None,
    ) -> None:
        if not (timeout > 0 and 0 < request_timeout < math.inf and buffer_bytes > 0):
            raise ValueError("timeout, request_timeout and buffer_bytes must be positive")
        if urls is None:
            urls = _variable("SERVER") or "http://127.0.0.1:7440"
        nodes = parse_urls(urls.split(",") if isinstance(urls, str) else urls)
        if token is None:
            file = _variable("TOKEN_FILE")
            token = Path(file).read_text if file else _variable("TOKEN")
        ca_file = os.fspath(ca) if ca else _variable("CA")
        cert_file = os.fspath(cert) if cert else _variable("CERT")
        tls = Tls(ca_file, cert_file, os.fspath(key) if key else None) if nodes[0].is_tls else None
        account, limit = account or _variable("ACCOUNT"), min(request_timeout, timeout / 3)
        if account and not _HEADER.fullmatch(f"account\n{account}"):
            raise ValueError("account must be the name or id of an account")
        if not all(it is None or callable(it) for it in (encoder, decoder)):
            raise TypeError("encoder and decoder must be functions")
        self._timeout, self._encoder = timeout, encoder
        self._sessions = Sessions(
            Settings(
                nodes, token, account, tls, timeout, limit, buffer_bytes, follow_leader, decoder
            )
        )

    def topic(self, name: str) -> "Topic":
        return Topic(self, name)

    def queue(self, name: str) -> "Queue":
        return Queue(self, name)

    @checks_options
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
        if refusal := _refusal(method, path, fields):
            raise ValueError(refusal)
        path = re.sub('["<>`]', lambda it: quote(it[0]), path)
        subject = f"{method} {path.partition('?')[0]}"
        is_read = method in ("GET", "HEAD", "OPTIONS")
        if idempotent is None:
            idempotent = is_read or method in ("PUT", "DELETE")

        async def call() -> Any:
            retries = Retries(subject, self._timeout + wait, has_effect=not is_read)
            while True:
                try:
                    response = await session.transport.attempt(
                        method,
                        path,
                        content,
                        fields,
                        wait=wait,
                        progress=retries.progress,
                        expects_object=False,
                    )
                    return response.checked()
                except Error as error:
                    if error._in_doubt and not idempotent:
                        warn_of(subject, error)
                        raise errors.unknown(error) from error
                    await retries.after(error)

        if is_read:
            return session.runtime.submit(call(), cancellable=True)
        future = session.finish(call())
        own(future)
        return future

    @overload
    def flush(self) -> None: ...
    @overload
    def flush(self, timeout: float = ...) -> Report: ...
    def flush(self, timeout: float | None = None) -> Report | None:
        """Waits until the events and changes submitted so far have their results.

        With a `timeout`, which may be `math.inf`, it waits no longer and returns a report.
        """
        return self._flush(timeout).result()

    @overload
    async def aflush(self) -> None: ...
    @overload
    async def aflush(self, timeout: float = ...) -> Report: ...
    async def aflush(self, timeout: float | None = None) -> Report | None:
        return await self._flush(timeout)

    @overload
    def close(self) -> None: ...
    @overload
    def close(self, timeout: float = ...) -> Report: ...
    def close(self, timeout: float | None = None) -> Report | None:
        """Stops the workers, flushes, and closes the connections.

        With a `timeout` it returns a report. When that runs out, or at Ctrl-C, the events without
        a result fail with `Closed`, or with `OutcomeUnknown` if they were sent.
        """
        closed = self._sessions.close(_limit(timeout))
        try:
            report = closed.result()
        except KeyboardInterrupt:
            self._sessions.close(0)
            raise
        return None if timeout is None else report

    @overload
    async def aclose(self) -> None: ...
    @overload
    async def aclose(self, timeout: float = ...) -> Report: ...
    async def aclose(self, timeout: float | None = None) -> Report | None:
        report = await self._sessions.close(_limit(timeout))
        return None if timeout is None else report

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> "Self":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def _flush(self, timeout: float | None) -> Future[Report | None]:
        session = self._sessions.current()
        return session.runtime.submit(session.flush(_limit(timeout)))


def _limit(timeout: float | None) -> float | None:
    if timeout is not None and not timeout >= 0:
        raise ValueError("timeout cannot be negative")
    return timeout


_HEADER = re.compile(r"[\w.-]+\n([!-~]([\t -~]*[!-~])?)?", re.ASCII)
_FRAMING = re.compile(
    "accept-encoding|connection|content-length|expect|host|transfer-encoding|upgrade"
)


def _refusal(method: str, path: str, headers: Mapping[str, str]) -> str | None:
    """Why a call cannot be sent unchanged as one request with one JSON response."""
    route, accept = unquote(path.partition("?")[0]), headers.get("accept", "").lower()
    if not re.fullmatch("GET|HEAD|OPTIONS|POST|PUT|PATCH|DELETE", method):
        return "the method must be GET, HEAD, OPTIONS, POST, PUT, PATCH or DELETE"
    is_encoded = re.fullmatch(r"/(?!/)[!-~]{0,64999}", path) and not re.search(r"[#\\]", path)
    if not is_encoded or {".", ".."} & set(route.split("/")):
        return "the path must be percent-encoded like /v1/queues, without . or .., in 65000 bytes"
    for name, value in headers.items():
        if _FRAMING.fullmatch(name) or not _HEADER.fullmatch(f"{name}\n{value}"):
            return f"the header {name!r} is malformed, or one that the library sets itself"
    if re.fullmatch("/v1/queues/[^/]+/stream", route) or "text/event-stream" in accept:
        return "a stream has no end; use receive or a worker, or poll the route"
    is_action = not route.startswith("/v1/") and re.search("[?&]Action=", unquote(path))
    if is_action and method != "POST":
        return "an Action of the AWS or CMQ API may have an effect; use POST"
    return None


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
        event, text = build_event(data, options, self._client._encoder)
        end_span = start_send(self.name, event)
        try:
            producer = self._client._sessions.current().producer
            path, is_bytes = f"{self._path}/messages", "data_base64" in event
            future = producer.add(path, encode_event(event, text), key_of(event), is_bytes)
        except BaseException as error:
            if end_span:
                end_span(error)
            raise
        if end_span:
            future._watch(lambda sent: end_span(sent._error()))
        own(future)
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

    The methods that settle take messages, receipts or lists of them, and fail with `LeaseLost` if
    leases ended.
    """

    _KIND = "queues"

    def send(self, data: object = None, **options: "Unpack[EventOptions]") -> Future[Accepted]:
        """Like `Topic.publish`."""
        return self._add(data, options)

    @checks_options
    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        ordered: bool = False,
        lease: int = 30,
        handler_timeout: float = 3600,
        grace: float = 20,
        on_error: ErrorHook | None = None,
        until_empty: bool = False,
        unordered: bool = False,
        slow_down: bool = True,
    ) -> Worker:
        """A worker that acks a message if `handler` returns, and nacks it if that raises.

        For a FIFO queue set `ordered`, or `unordered` if you need no order. `lease` replaces the
        queue's `visibility_seconds`, and is extended while a handler runs. A handler is cancelled
        after `handler_timeout`, and `grace` after a stop. `on_error(error, message)` takes the
        handler's errors instead of the log. With `until_empty`, the worker runs until no message
        is ready. While every call fails it slows down, unless `slow_down` is false.
        """
        callbacks = Callbacks(handler, takes_batches=False, on_error=on_error)
        options = Options(
            concurrency, ordered, unordered, lease, handler_timeout, grace, until_empty, slow_down
        )
        return Worker(self._client._sessions, self.name, self._path, callbacks, options)

    @checks_options
    def work_batch(
        self,
        handler: BatchHandler,
        *,
        max: int = 100,
        wait: Seconds = 1,
        concurrency: int = 1,
        ordered: bool = False,
        lease: int = 30,
        handler_timeout: float = 3600,
        grace: float = 20,
        on_error: ErrorHook | None = None,
        until_empty: bool = False,
        unordered: bool = False,
        slow_down: bool = True,
        narrow: bool = True,
    ) -> Worker:
        """Like `work`, but `handler` takes a list of up to `max` messages.

        A batch starts when it is full, or `wait` seconds after its first message has arrived. After
        an error or a `Reject`, the handler gets the unsettled messages again in smaller groups,
        until the bad ones are alone. With `narrow=False` they all share that outcome. The batches
        of a FIFO queue keep its order, unless you set `unordered`.
        """
        wait = to_seconds(wait)
        if not (isinstance(max, int) and 1 <= max <= 1000):
            raise ValueError("max must be an integer from 1 to 1000")
        if not 0 <= wait < math.inf:
            raise ValueError("wait must be finite, and cannot be negative")

        callbacks = Callbacks(handler, takes_batches=True, on_error=on_error)
        options = Options(
            concurrency, ordered, unordered, lease, handler_timeout, grace, until_empty, slow_down
        )
        options = replace(options, batch_max=max, batch_wait=wait, narrow=narrow)
        return Worker(self._client._sessions, self.name, self._path, callbacks, options)

    @checks_options
    def receive(
        self, max: int = 1, *, wait: int | Seconds = 0, lease: int | None = None
    ) -> Future[list[Message]]:
        """Leases up to `max` messages, waiting up to `wait` seconds for the first.

        Nothing extends these leases. Cancelling the future ends the wait, and releases the
        messages that were on their way. `wait` is rounded up to whole seconds.
        """
        fields = {"max": max, "wait_seconds": whole_seconds(wait), "visibility_seconds": lease}
        return Receive(self._client._sessions.current(), self._path, fields).start()

    def ack(self, *messages: Message | str | Iterable[Message | str]) -> Future[None]:
        """Deletes the messages."""
        return self._settle("ack", messages)

    @checks_options
    def nack(
        self,
        *messages: Message | str | Iterable[Message | str],
        delay: int | Seconds | None = None,
        reason: str | None = None,
    ) -> Future[None]:
        """Returns the messages after `delay` seconds, by default the queue's `retry_seconds`."""
        return self._settle(
            "nack", messages, delay_seconds=whole_seconds(delay), reason=cut(reason)
        )

    @checks_options
    def reject(
        self, *messages: Message | str | Iterable[Message | str], reason: str | None = None
    ) -> Future[None]:
        """Dead-letters the messages, or deletes them if there is no dead-letter queue."""
        return self._settle("reject", messages, reason=cut(reason))

    @checks_options
    def extend(
        self, *messages: Message | str | Iterable[Message | str], lease: int
    ) -> Future[None]:
        """Makes the leases end `lease` seconds from now."""
        return self._settle("extend", messages, visibility_seconds=lease)

    def release(self, *messages: Message | str | Iterable[Message | str]) -> Future[None]:
        """Returns messages that were not tried, so that their receive does not count."""
        return self._settle("release", messages)

    def _settle(
        self, verb: str, messages: Sequence[Message | str | Iterable[Message | str]], **fields: Any
    ) -> Future[None]:
        groups = [[it] if isinstance(it, Message | str) else it for it in messages]
        receipts = [it if isinstance(it, str) else it.receipt for group in groups for it in group]
        subject = f"the {verb} of messages of {self._path}"
        session = self._client._sessions.current()

        ended: Future[None] = running()
        # A handler's ack becomes the verdict only when its earlier sends have succeeded.
        earlier_sends = EarlierSends.of_running_handler() if verb == "ack" else None

        async def call() -> None:
            if earlier_sends:
                await earlier_sends.check()
                session.hand_over(self._path, verb, set(receipts), ended)

            retries = Retries(subject, self._client._timeout)
            leases = Leases(session.transport, self._path)
            if lost := await leases.settle(verb, receipts, fields, retries):
                detail = f"{len(lost)} of {len(receipts)} receipts have no lease"
                error = LeaseLost(detail, next(iter(lost.values())))
                error.receipts = list(lost)
                warn_of(subject, error)
                # An attempt without a response may be what ended the leases.
                is_unknown = retries.in_doubt and verb not in ("ack", "extend")
                raise errors.unknown(error) if is_unknown else error

        # The worker must know of a verdict before the handler returns, and before the broker does.
        is_verdict = verb != "extend" and not earlier_sends
        if is_verdict:
            session.hand_over(self._path, verb, set(receipts), ended)

        future = session.finish(call())
        future._when_done(lambda: ended.set_result(None))
        own_settlement(future, receipts if is_verdict else ())
        return future
