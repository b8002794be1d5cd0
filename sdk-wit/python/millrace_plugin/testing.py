"""Runs a plugin in Python as the broker runs it: configured from JSON, with only the parts of an
event that the plugin wishes for.
"""

import base64
import json
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import TestCase

from . import jsontext
from .answer import EncodedChange, EncodedOutput, written
from .event import Handed
from .failure import Reject, Retry
from .inline_lookups import InlineLookups, denials
from .instance import TIMER_TYPE, Forms, Instance, has_timers
from .plugin import Admission, Filter, Plugin, Router, Stateful, Transform, Wishes
from .store import Store, Timers

USUAL = {"specversion": "1.0", "id": "1", "source": "/test", "type": "test"}
"""Attributes that an event has if a test does not say otherwise."""

ACCEPTED_AT_MS = 1_767_225_600_000


class Harness:
    """A configured plugin, called as the broker calls it.

    Events are given as CloudEvents JSON, where `specversion`, `id`, `source` and `type` may be left
    out. The answers have the form that files with cases have, such as `{"to": ["eu"]}`.

    `lookups` has the form that case files have, too:
    `{"customers": {"rows": {"007": {"plan": "pro"}}}, "keys": {"secrets": {"email": "dummy"}}}`.
    """

    def __init__(
        self,
        plugin: type[Plugin],
        config: Any = None,
        destinations: Sequence[str] = (),
        lookups: Mapping[str, Mapping[str, Any]] | None = None,
    ) -> None:
        self._store, self._timers = Store(), Timers(ACCEPTED_AT_MS)
        config = jsontext.write(config or {}).decode()
        timers = self._timers if has_timers(plugin) else None
        source = InlineLookups(lookups or {}) if plugin.uses_lookups else None
        with denials():
            self._instance = Instance(
                plugin, config, destinations, FORMS, self._store, timers, source
            )
        self._destinations = destinations

    def run(self, event: dict[str, Any]) -> dict[str, Any]:
        """The answer of the plugin for this event."""
        before = dict(self._store.values), dict(self._timers.pending)
        given = handed(event, self._instance.wishes)
        given.accepted_at_ms = self._timers.now_ms
        try:
            with denials():
                answer: dict[str, Any] = self._instance.decide(given)
            self._check(answer)
        except (Reject, Retry) as failure:
            # Nothing that a failed event has changed is kept.
            self._store.values, self._timers.pending = before
            return {"reject": vars(failure)}
        return answer

    def advance(self, ms: int) -> list[dict[str, Any]]:
        """Advances the clock, which otherwise stands still. Returns the result of each timer."""
        until_ms, answers = self._timers.now_ms + ms, []
        while timer := self._timers.take(until_ms):
            body = {"data": jsontext.parse(timer[1])} if timer[1] else {}
            answers.append(self.run({"type": TIMER_TYPE, "subject": timer[0]} | body))
        return answers

    def migrate(self, old: Mapping[str, Any]) -> dict[str, Any]:
        """Has the plugin make its state of what another version remembers, values by key.

        The answer is `{"state": {...}}` with its new state, or has the rejection as that of `run`.
        """
        before, self._store.values = self._store.values, {}
        entries = [
            SimpleNamespace(key=key, value=written(old[key]), ttl_ms=None) for key in sorted(old)
        ]
        try:
            with denials():
                self._instance.migrate(entries)
        except (Reject, Retry) as failure:
            self._store.values = before
            return {"reject": vars(failure)}
        return {"state": {key: json.loads(value) for key, value in self._store.values.items()}}

    def _check(self, answer: dict[str, Any]) -> None:
        for one in [answer, *answer.get("outputs", [])]:
            for name in one.get("to", []):
                if self._destinations and name not in self._destinations:
                    raise Reject("unknown_destination", f"{name} is none of the destinations")


def case_tests(plugin: type[Plugin], file: str | Path) -> type[TestCase]:
    """A test for each case in a file, the same that `millrace plugin test` runs in the sandbox."""
    cases = jsontext.parse(Path(file).read_text())
    destinations = cases.get("destinations", ())
    harness = Harness(plugin, cases.get("config"), destinations, cases.get("lookups"))
    old = {key: jsontext.parse(text) for key, text in cases.get("old_state", {}).items()}
    migrated = harness.migrate(old) if old else {}

    def test(case: dict[str, Any]) -> Any:
        def run(self: TestCase) -> None:
            answer = migrated if "reject" in migrated else harness.run(case["event"])
            if not fits(case["expect"], answer):
                self.assertEqual(answer, case["expect"])

        return run

    numbered = enumerate(cases["cases"], 1)
    tests = {f"test_{at}: {case.get('name', '')}": test(case) for at, case in numbered}
    return type(f"{plugin.__name__}Cases", (TestCase,), tests)


def handed(event: dict[str, Any], wishes: Wishes) -> Handed:
    """What the broker hands over of an event."""
    values = (USUAL | event).get
    attributes = [text(values(name)) for name in wishes.attributes]
    body = data(event) if wishes.body else None
    return SimpleNamespace(attributes=attributes, accepted_at_ms=ACCEPTED_AT_MS, body=body)


def text(value: Any) -> str | None:
    return value if value is None or isinstance(value, str) else json.dumps(value)


def data(event: dict[str, Any]) -> bytes | None:
    if "data_base64" in event:
        return base64.b64decode(event["data_base64"])
    if "data" not in event:
        return None
    is_json = "json" in event.get("datacontenttype", "application/json")
    value = event["data"]
    return value.encode() if isinstance(value, str) and not is_json else written(value)


def changed(change: EncodedChange) -> dict[str, Any]:
    data, attributes = change
    answer: dict[str, Any] = {"to": [], "attributes": attributes}
    if data is not None:
        try:
            answer["data"] = jsontext.parse(data)
        except ValueError:
            answer["data"] = data.decode(errors="replace")
    return answer


def output(one: EncodedOutput) -> dict[str, Any]:
    to, change, delay_ms = one
    delay = {} if delay_ms is None else {"delay_ms": delay_ms}
    return changed(change) | {"to": to} | delay


def delivered(outputs: Iterable[EncodedOutput]) -> dict[str, Any]:
    return {"outputs": [output(one) for one in outputs]}


FORMS: Forms = {
    Filter: lambda keep: {"keep": bool(keep)},
    Router: lambda names: {"to": list(names)},
    Transform: delivered,
    Stateful: delivered,
    Admission: lambda change: {"outputs": [changed(change)]} if change else {"keep": True},
}


def fits(expected: Any, answer: Any) -> bool:
    """Whether an answer has all that a case expects. A rejection may be given by its code."""
    if isinstance(expected, dict) and isinstance(answer, dict):
        return all(name in answer and fits(one, answer[name]) for name, one in expected.items())
    if isinstance(expected, list) and isinstance(answer, list):
        return len(expected) == len(answer) and all(map(fits, expected, answer))
    if isinstance(expected, str) and isinstance(answer, dict):
        return expected == answer.get("code")
    return bool(expected == answer)
