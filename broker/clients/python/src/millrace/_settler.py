"""Sends a worker's verdicts, and extends its leases until the broker has confirmed them."""

import asyncio
import math
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from ._errors import Error
from ._jobs import ACK, Call, Counts, Job, Verdict
from ._leases import LOST, RECEIPTS_MAX, Leases
from ._log import warn, warn_of
from ._loop import monotonic
from ._tasks import Tasks
from ._transport import Retries, backoff


class Settler:
    """Lives on the I/O thread. `on_lost` takes an unsettled message whose lease has ended."""

    def __init__(
        self,
        leases: Leases,
        tasks: Tasks,
        lease_seconds: int,
        calls: Sequence[Call],
        on_lost: Callable[[Job, str], None],
    ) -> None:
        self._leases = leases
        self._tasks = tasks
        self._lease_seconds = lease_seconds
        self._calls = calls
        self._on_lost = on_lost
        self._acks: list[Job] = []
        # The releases, nacks and rejects that wait for a request, oldest first.
        self._verdicts: dict[Job, Verdict] = {}
        self._counts = Counter({"ack": 0, "nack": 0, "reject": 0})

    @property
    def counts(self) -> Counts:
        """For any thread."""
        return Counts(self._counts["ack"], self._counts["nack"], self._counts["reject"])

    @property
    def has_acks(self) -> bool:
        return bool(self._acks)

    def record(self, job: Job, verb: str) -> None:
        """Notes the verdict of a message that had none, whoever sends it."""
        del job.call.held[job.message.receipt]
        job.comes_back = verb in ("nack", "release")
        self._counts[verb] += 1

    def settle(self, job: Job, verdict: Verdict) -> None:
        self.record(job, verdict[0])
        job.call.settling.add(job)
        if verdict[0] == "ack":
            self._acks.append(job)
            job.call.waiting_acks += 1
        else:
            self._verdicts[job] = verdict

    def start_requests(self, now: float, *, includes_acks: bool) -> float:
        """Starts the requests that are due. Returns when the next extension is."""
        if self._acks and includes_acks:
            self._tasks.start_once(self._send_acks)
        if self._verdicts:
            self._tasks.start_once(self._send_verdicts)
        if self._tasks.is_running(self._extend):
            return math.inf

        renewed = min((call.renewed for call in self._calls), default=math.inf)
        due = renewed + self._lease_seconds / 3
        if now < due:
            return due
        self._tasks.start_once(self._extend)
        return math.inf

    def take_acks(self) -> list[Job]:
        """Returns the acks that a receive carries. Those beyond its limit get their own request."""
        acks = self._take_all_acks()
        if len(acks) > RECEIPTS_MAX:
            self._tasks.spawn(self._send(acks[RECEIPTS_MAX:], ACK))
        return acks[:RECEIPTS_MAX]

    def repeat_acks(self, acks: list[Job]) -> None:
        """Sends acks that a receive has carried without a result."""
        if acks:
            self._tasks.spawn(self._send(acks, ACK, in_doubt=True))

    def confirm_acks(self, acks: list[Job], failed: list[Any]) -> None:
        """Takes the result of the acks that a receive has carried."""
        codes = {failure["receipt"]: failure["code"] for failure in failed}
        unconfirmed = []
        for job in acks:
            code = codes.get(job.message.receipt)
            if code is not None and code not in LOST:
                unconfirmed.append(job)
                continue
            job.call.settling.discard(job)
            if code:
                warn(f"lost a lease of {self._leases.path}", "it ended before the ack")
        self.repeat_acks(unconfirmed)

    def _take_all_acks(self) -> list[Job]:
        acks = self._acks
        self._acks = []
        for call in self._calls:
            call.waiting_acks = 0
        return acks

    async def _send_acks(self) -> None:
        await self._send(self._take_all_acks(), ACK)

    async def _send_verdicts(self) -> None:
        """Sends one batch of equal verdicts. Concurrent batches could starve lease extensions."""
        # Releases go first: they share one request, and cost an attempt if a stop gives up.
        first = min(self._verdicts.values(), key=lambda verdict: verdict[0] != "release")
        jobs = [job for job, verdict in self._verdicts.items() if verdict == first]
        for job in jobs:
            del self._verdicts[job]
        await self._send(jobs, first)

    async def _send(self, jobs: list[Job], verdict: Verdict, in_doubt: bool = False) -> None:
        verb, fields = verdict
        retries = Retries(f"the {verb} of messages of {self._leases.path}", math.inf)
        retries.in_doubt = in_doubt
        receipts = [job.message.receipt for job in jobs]

        try:
            lost = await self._leases.settle(verb, receipts, fields, retries)
            if lost and (verb == "ack" or not retries.in_doubt):
                warn(f"lost a lease of {self._leases.path}", f"it ended before the {verb}")
        except Error as error:
            # The cause says more than that the outcome is unknown.
            raise error.__cause__ or error from None
        finally:
            for job in jobs:
                job.call.settling.discard(job)

    async def _extend(self) -> None:
        """Extends all leases. Each attempt takes the oldest of those that are held then."""
        failures = 0
        while jobs := self._due_extensions():
            if failures:
                await asyncio.sleep(min(backoff(failures), self._lease_seconds / 12))
            failures += 1

            sent = monotonic()
            fields = {"receipts": list(jobs), "visibility_seconds": self._lease_seconds}
            try:
                response = await self._leases.post("extend", fields, is_urgent=True)
                self._renew(jobs, response.field("failed"), sent)
                if not response.body["failed"]:
                    failures = 0
            except Error as error:
                if not error._transient:
                    self._tasks.fail(error)
                warn_of(f"extending leases of {self._leases.path}", error)

    def _due_extensions(self) -> dict[str, Job]:
        """Returns as many of the oldest leases as a request takes, or none if none is due."""
        leased = []
        for call in self._calls:
            call.update_renewed()
            leased += call.leased()
        leased.sort(key=lambda job: job.renewed)

        if not leased or monotonic() < leased[0].renewed + self._lease_seconds / 3:
            return {}
        return {job.message.receipt: job for job in leased[:RECEIPTS_MAX]}

    def _renew(self, jobs: Mapping[str, Job], failed: list[Any], sent: float) -> None:
        codes = {failure["receipt"]: failure["code"] for failure in failed}
        for receipt, job in jobs.items():
            code = codes.get(receipt)
            if code in LOST and receipt in job.call.held:
                self._on_lost(job, code)
            # If it is being settled, that request reports the loss or has caused it.
            elif code is None or code in LOST:
                job.renewed = sent
