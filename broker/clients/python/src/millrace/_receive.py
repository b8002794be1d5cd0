"""A plain receive, which gives its messages back if it is cancelled."""

import asyncio
import functools
import uuid
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from ._errors import Closed, Error
from ._events import Message
from ._future import Future
from ._leases import POLL_AGE_MIN, Leases
from ._loop import monotonic
from ._session import Session
from ._transport import Retries


class Receive:
    def __init__(self, session: Session, path: str, fields: Mapping[str, Any]) -> None:
        self._session, self._path, self._wait = session, path, fields["wait_seconds"] or 0
        self._fields = {**fields, "attempt": str(uuid.uuid4()) if self._wait else None}
        self._leases = Leases(session.transport, path)
        self._timeout = session.transport.settings.timeout
        self._retries = Retries(
            f"receiving from {path}", self._timeout + self._wait, has_effect=False
        )
        self._sent = 0.0
        self._may_hold_leases = False
        self._future: Future[list[Message]] = Future()

    def start(self) -> Future[list[Message]]:
        runtime, future = self._session.runtime, self._future
        ended = runtime.submit(self._run())

        def pass_on_failure() -> None:
            if error := ended.exception():
                future._settle((None, error))

        def notice_cancellation() -> None:
            if future.cancelled():
                runtime.call(self._abandon, ended)

        ended._when_done(pass_on_failure)
        future._when_done(notice_cancellation)
        future._unclaimed = functools.partial(_release_unclaimed, self._session, self._path)
        return future

    async def _run(self) -> None:
        messages: list[Message] = []
        while not self._future.cancelled():
            self._sent = monotonic()
            try:
                messages, _ = await self._leases.receive(self._fields, self._retries.progress)
            except Error as error:
                self._may_hold_leases |= error._in_doubt or error.status == 503
                if not self._future.cancelled():
                    await self._retries.after(error)
            else:
                if self._future._settle((messages, None)):
                    return
                # An interrupted poll can come back empty although the leader has leased.
                self._may_hold_leases = not messages
        if self._may_hold_leases and self._wait:
            messages = await self._repeat()
        await _release(self._session, self._path, messages)

    async def _repeat(self) -> list[Message]:
        """Asks for what the attempt has leased."""
        retries = Retries(
            f"ending a cancelled receive from {self._path}", self._timeout, has_effect=False
        )
        while True:
            try:
                return (await self._leases.receive(self._fields | {"wait_seconds": 0}))[0]
            except Error as error:
                await retries.after(error)

    def _abandon(self, ended: Future[None]) -> None:
        self._session.track_cleanup(ended)
        if self._wait:
            delay = self._sent + POLL_AGE_MIN - monotonic()
            asyncio.get_running_loop().call_later(delay, self._retries.progress.hang_up)


def _release_unclaimed(session: Session, path: str, messages: list[Message]) -> None:
    with suppress(Closed):
        released = session.runtime.submit(_release(session, path, messages))
        session.runtime.call(session.track_cleanup, released)


async def _release(session: Session, path: str, messages: list[Message]) -> None:
    retries = Retries(f"releasing messages of {path}", session.transport.settings.timeout)
    receipts = [it.receipt for it in messages]
    await Leases(session.transport, path).settle("release", receipts, {}, retries)
