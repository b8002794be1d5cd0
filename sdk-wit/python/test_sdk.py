"""What plugins can answer, and what the SDK makes of their mistakes."""

import logging
from datetime import timedelta
from typing import Any
from unittest import TestCase

from millrace_plugin import (
    Admission,
    Description,
    Event,
    Filter,
    Migrating,
    OldEntry,
    Output,
    Problem,
    Reject,
    Retry,
    Router,
    State,
    Stateful,
    Transform,
    Wishes,
)
from millrace_plugin.plugin import Plugin
from millrace_plugin.testing import Harness


def plugin(kind: type[Plugin], method: str, decide: Any, wishes: Wishes = Wishes()) -> type[Plugin]:
    """A plugin that decides by this function."""
    members = {
        "description": Description("test", "1.0.0", "A plugin for tests."),
        "wishes": wishes,
        method: lambda _, *arguments: decide(*arguments),
    }
    return type("Test", (kind,), members)


class SdkTest(TestCase):
    def test_an_output_has_what_changes(self) -> None:
        changed = Output({"a": "é"}, {"subject": "x", "tags": None}, ["eu"], delay_ms=5)
        transform = plugin(Transform, "transform", lambda _: (one for one in (Output(), changed)))
        same, other = Harness(transform).run({"data": 1})["outputs"]
        self.assertEqual(same, {"to": [], "attributes": {}})
        attributes = {"subject": "x", "tags": None}
        expected = {"to": ["eu"], "attributes": attributes, "data": {"a": "é"}, "delay_ms": 5}
        self.assertEqual(other, expected)

    def test_attributes_become_text_and_wrong_types_reject_the_event(self) -> None:
        def run(output: Output) -> Any:
            return Harness(plugin(Transform, "transform", lambda _: [output])).run({})

        output = run(Output(attributes={"n": 5, "yes": True}))["outputs"][0]
        self.assertEqual(output["attributes"], {"n": "5", "yes": "true"})
        for wrong, detail in (
            (Output(attributes={"n": []}), "attribute n must be"),
            (Output(to="eu"), "must be a list"),
            (Output(delay_ms=-1), "delay_ms"),
        ):
            with self.assertLogs(level=logging.ERROR):
                self.assertIn(detail, run(wrong)["reject"]["detail"])

    def test_a_result_of_the_wrong_shape_fails_the_event(self) -> None:
        for kind, method, decide, detail in (
            (Admission, "admit", lambda _: False, "raise Reject"),
            (Admission, "admit", lambda _: True, "raise Reject"),
            (Transform, "transform", lambda _: {}, "must be a list"),
            (Stateful, "handle", lambda _, state: state.add(7), "key must be a string"),
        ):
            with self.assertLogs(level=logging.ERROR):
                answer = Harness(plugin(kind, method, decide)).run({})
            self.assertIn(detail, answer["reject"]["detail"])

    def test_the_media_type_decides_how_data_is_written(self) -> None:
        def sent(media_type: str | None, output: Output) -> Any:
            transform = plugin(Transform, "transform", lambda _: [output])
            one = Harness(transform).run({"datacontenttype": media_type})["outputs"][0]
            return one["data"], one["attributes"].get("datacontenttype")

        # The harness parses what is JSON, so the unquoted text 1 appears as a number.
        self.assertEqual(sent("text/csv", Output("1")), (1, None))
        self.assertEqual(sent("application/a+json; x=1", Output("1")), ("1", None))
        self.assertEqual(sent(None, Output("1")), ("1", None))
        csv = {"datacontenttype": "text/csv"}
        self.assertEqual(sent("application/json", Output("1", csv)), (1, "text/csv"))
        self.assertEqual(sent("text/csv", Output({"a": 1})), ({"a": 1}, "application/json"))
        self.assertEqual(sent("text/plain", Output([], csv)), ([], "text/csv"))
        self.assertEqual(sent("text/csv", Output(b"a,b")), ("a,b", None))

    def test_a_plugin_sees_what_it_wishes_for(self) -> None:
        wishes = Wishes(attributes=["type", "subject"])
        absent = plugin(Filter, "matches", lambda it: it.attributes["subject"] is None, wishes)
        self.assertEqual(Harness(absent).run({"type": "order"}), {"keep": True})
        for careless in (lambda event: event.attributes["id"], lambda event: event.json()):
            with self.assertLogs(level=logging.ERROR):
                answer = Harness(plugin(Filter, "matches", careless)).run({"data": 1})
            self.assertIn("does not wish for", answer["reject"]["detail"])

    def test_what_a_plugin_raises_fails_the_event(self) -> None:
        def raised(error: Exception) -> Any:
            def route(_: Any) -> list[str]:
                raise error

            return Harness(plugin(Router, "route", route)).run({})["reject"]

        self.assertEqual(raised(Reject("a", "b")), {"code": "a", "detail": "b", "pointer": ""})
        self.assertEqual(raised(Retry("a", "b")), {"code": "a", "detail": "b"})
        with self.assertLogs(level=logging.ERROR):
            mistake = raised(TypeError("c"))
        self.assertEqual((mistake["code"], mistake["detail"]), ("uncaught_error", "TypeError: c"))

    def test_an_admission_says_where_the_fault_is(self) -> None:
        admission = plugin(Admission, "admit", lambda it: it.object(), Wishes(body=True))
        refused = Harness(admission).run({"data": []})["reject"]
        self.assertEqual((refused["code"], refused["pointer"]), ("invalid_data", "/data"))

    def test_a_destination_that_is_not_declared_fails_the_event(self) -> None:
        router = plugin(Router, "route", lambda _: ["asia"])
        refused = Harness(router, destinations=["eu"]).run({})["reject"]
        self.assertEqual(refused["code"], "unknown_destination")
        self.assertEqual(Harness(router).run({}), {"to": ["asia"]})

    def test_a_wrong_configuration_is_refused_with_its_place(self) -> None:
        Problem.unless_declared("/to", "asia", [])
        with self.assertRaises(Problem) as refused:
            Problem.unless_declared("/to", "asia", ["eu", "us"])
        self.assertEqual(refused.exception.pointer, "/to")
        self.assertIn("it has: eu, us", refused.exception.message)

    def test_a_plugin_remembers_what_events_that_succeeded_have_said(self) -> None:
        class Counter(Stateful):
            description = Description("counter", "1.0.0", "Counts.")
            wishes = Wishes(attributes=["subject"])

            def handle(self, event: Event, state: State) -> list[Output]:
                subject = event.attributes["subject"]
                state.put(f"last/{subject}", {"subject": subject})
                count = state.add("count")
                if subject == "bad":
                    raise Reject("bad", "")
                if subject == "text":
                    state.add("last/text")
                return [Output({"count": count, "known": dict(state.items("last/"))})]

        counter = Harness(Counter)
        data = [counter.run({"subject": subject}) for subject in ("b", "bad", "text", "a")]
        first, bad, text, last = data
        known = {"last/b": {"subject": "b"}}
        self.assertEqual(first["outputs"][0]["data"], {"count": 1, "known": known})
        self.assertEqual((bad["reject"]["code"], text["reject"]["code"]), ("bad", "no_number"))
        known = {"last/a": {"subject": "a"}, **known}
        self.assertEqual(last["outputs"][0]["data"], {"count": 2, "known": known})

    def test_a_plugin_makes_its_state_of_that_of_another_version_or_keeps_its_own(self) -> None:
        class Counter(Migrating):
            description = Description("counter", "2.0.0", "Counts.")

            def handle(self, event: Event, state: State) -> list[Output]:
                return [Output(state.add("all"))]

            def migrate(self, old: OldEntry, state: State) -> None:
                if old.key == "odd":
                    raise Reject("odd_key", old.key)
                state.add("all", old.value)

        counter = Harness(Counter)
        self.assertEqual(counter.migrate({"a": 3, "b": 4}), {"state": {"all": 7}})
        self.assertEqual(counter.migrate({"a": 1, "odd": 1})["reject"]["code"], "odd_key")
        self.assertEqual(counter.run({})["outputs"][0]["data"], 8)


class Reminder(Stateful):
    description = Description("reminder", "1.0.0", "Sets the timers that events ask for.")
    wishes = Wishes(body=True)

    def handle(self, event, state):
        key, ms = event.json()
        if ms is None:
            state.cancel_timer(key)
        else:
            state.set_timer(key, event.accepted_at + timedelta(milliseconds=ms), ms)
        return []

    def on_timer(self, key, event, state):
        return [Output(data=f"{key},{event.json()}")]


class Timers(TestCase):
    def test_timers_fire_in_order_once_and_not_before_their_event(self):
        harness = Harness(Reminder)
        for timer in [("b", 20), ("a", 5), ("a", 20), ("c", 10), ("d", 21), ("c", None)]:
            harness.run({"data": timer})
        self.assertEqual(harness.run({"data": ["e", 0]})["reject"]["code"], "bad_time")
        fired = [[it["outputs"][0]["data"] for it in harness.advance(ms)] for ms in (19, 1, 100)]
        self.assertEqual(fired, [[], ["a,20", "b,20"], ["d,21"]])
