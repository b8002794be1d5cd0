"""Runs the Go components of the current folder in a broker. `run` builds them and starts this."""

import json
import os
import re
import subprocess
import time
import unittest
from pathlib import Path

from broker import Broker, Json, event

HERE = Path(__file__).resolve().parent
BROKER = Broker(os.environ["MILLRACE_SERVER"])


def push(name: str) -> None:
    BROKER.run("plugin", "push", f"{name}@1.0.0", f"{name}.wasm")


def try_cases(name: str, trial: Json) -> list[Json]:
    """Returns the answer to each case, after checking those that expect one."""
    results = BROKER.post(f"/v1/plugins/{name}/versions/1.0.0/try", trial)["results"]
    assert len(results) == len(trial["cases"]), results
    unexpected = [result for result in results if result.get("is_expected") is False]
    assert not unexpected, unexpected
    return [result["answer"] for result in results]


def subscribe(topic: str, plugin: str, config: Json, *flags: str) -> None:
    """Creates a topic that delivers to the queue of the same name."""
    BROKER.run(
        *("subscription", "create", topic, "s", "--to", topic, "--create-missing"),
        *("--plugin", f"{plugin}@1.0.0", "--plugin-config", json.dumps(config), *flags),
    )


def wait_for_log(plugin: str, pattern: str) -> re.Match[str]:
    for _ in range(100):
        log = BROKER.run("plugin", "logs", f"{plugin}@1.0.0")
        if match := re.search(pattern, log):
            return match
        time.sleep(0.2)
    raise AssertionError(f"the log lacks {pattern}: {log}")


class Templates(unittest.TestCase):
    def deploy(self, kind: str, subscription: Json, topic: Json | None = None) -> None:
        """Runs the template's cases, and then applies a project that uses it."""
        push(kind)
        try_cases(kind, json.loads(Path(kind, "tests/cases.json").read_text()))

        shown = BROKER.run("plugin", "show", f"{kind}@1.0.0", "--output", "json")
        self.assertNotRegex(shown, "millrace:plugin/(lookups|timers)")

        project = {
            "project": kind,
            "topics": {kind: topic or {}},
            "queues": {kind: {}},
            "subscriptions": {f"{kind}/s": subscription},
        }
        Path(f"{kind}.json").write_text(json.dumps(project))
        BROKER.run("apply", f"{kind}.json")

    def routed(self, kind: str, count: int) -> list[tuple[str, Json]]:
        events = [
            event("order.created", 1, data={"total": 1, "secret": "x"}),
            event("order.paid", 2, data={"total": 2}),
            event("order.created", 3, data={}),
        ]
        BROKER.publish(kind, events)
        return sorted((each["id"], each["data"]) for each in BROKER.receive(kind, count))

    def test_filter(self) -> None:
        stage = {"wasm": "filter.wasm", "config": {"types": ["order.paid"]}}
        self.deploy("filter", stage | {"to": {"queue": "filter"}})
        self.assertEqual(self.routed("filter", 1), [("2", {"total": 2})])

    def test_router(self) -> None:
        stage = {"wasm": "router.wasm", "config": {"types": {"order.paid": "paid"}}}
        self.deploy("router", stage | {"destinations": {"paid": "router"}})
        self.assertEqual(self.routed("router", 1), [("2", {"total": 2})])

    def test_transform(self) -> None:
        stage = {"wasm": "transform.wasm", "config": {"remove": ["secret"]}}
        self.deploy("transform", stage | {"to": {"queue": "transform"}})
        expected = [("1", {"total": 1}), ("2", {"total": 2}), ("3", {})]
        self.assertEqual(self.routed("transform", 3), expected)

    def test_stateful(self) -> None:
        stage = {"wasm": "stateful.wasm", "config": {"every": 2}}
        self.deploy("stateful", stage | {"run": "from_events", "to": {"queue": "stateful"}})
        self.assertEqual(self.routed("stateful", 1), [("3", {})])

    def test_admission(self) -> None:
        config = {"defaults": {"secret": "y"}, "required": ["total"]}
        topic = {"admission": {"wasm": "admission.wasm", "config": config}}
        self.deploy("admission", {"to": {"queue": "admission"}}, topic)
        expected = [("1", {"total": 1, "secret": "x"}), ("2", {"total": 2, "secret": "y"})]
        self.assertEqual(self.routed("admission", 2), expected)


class Store(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        push("store")

    def test_state_timers_and_migration(self) -> None:
        trial = json.loads((HERE / "store/cases.json").read_text())
        failing = [case for case in trial["cases"] if "reject" in case["expect"]]
        passing = [case for case in trial["cases"] if case not in failing]

        # A trial of a stateful plugin ends at its first failure.
        for cases in [passing, *([case] for case in failing)]:
            try_cases("store", trial | {"cases": cases})

    def test_a_migration_can_fail(self) -> None:
        trial = {"old_state": {"unwanted": "1"}, "cases": [{"event": {"type": "get"}}]}
        Path("unwanted.json").write_text(json.dumps(trial))
        printed = BROKER.run("plugin", "try", "store@1.0.0", "unwanted.json", codes=(0, 1))
        self.assertIn("unwanted_key", printed)

    def test_timers_fire(self) -> None:
        Path("reminder.wasm").symlink_to("store.wasm")
        subprocess.run([HERE.parent / "timers/run", "reminder.wasm"], check=True)

    def test_the_log_has_all_levels(self) -> None:
        subscribe("log", "store", {}, "--run", "from-events")
        BROKER.publish("log", [event("log", 1)])
        for level in ["trace", "debug", "info", "warn", "error"]:
            wait_for_log("store", rf"(?i){level}\b.*\bat {level}")


class Runtime(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        push("runtime")

    def answers(self, *events: Json) -> list[Json]:
        cases = [{"event": each} for each in events]
        return try_cases("runtime", {"config": {"standalone": True}, "cases": cases})

    def test_cases(self) -> None:
        try_cases("runtime", json.loads((HERE / "runtime/cases.json").read_text()))

    def test_lookups(self) -> None:
        Path("enrich.wasm").symlink_to("runtime.wasm")
        subprocess.run([HERE.parent / "lookups/run", "enrich.wasm"], check=True)

    def test_all_problems_of_a_configuration_are_reported(self) -> None:
        with self.assertRaisesRegex(AssertionError, "(?s)first problem.*second problem"):
            subscribe("invalid", "runtime", {"invalid": True})

    def test_a_panic_names_its_message_and_line(self) -> None:
        source = (HERE / "runtime/plugin.go").read_text()
        line = source[: source.index("The line of the panic")].count("\n") + 1

        (answer,) = self.answers(event("panic", 1))
        self.assertRegex(answer["reject"]["detail"], rf"out of range.*\n.*plugin\.go:{line}\)")

    def test_what_ends_an_instance_fails_only_its_event(self) -> None:
        answers = self.answers(event("sleep", 1), event("goroutine-panic", 2), event("embed", 3))
        self.assertEqual(answers[0]["reject"]["code"], "plugin_timeout")
        self.assertIn("in a goroutine", answers[1]["reject"]["detail"])
        self.assertIn("outputs", answers[2])

    def test_random_numbers_depend_only_on_the_event(self) -> None:
        for event_type in ["random", "crypto"]:
            first, second = event(event_type, 1), event(event_type, 2)
            of_other_source = first | {"source": "/other"}

            answers = self.answers(first, second, of_other_source)
            self.assertEqual(len({json.dumps(answer["outputs"]) for answer in answers}), 3)
            reordered = self.answers(event("goroutines", 3), second, first)
            self.assertEqual(reordered[1:], [answers[1], answers[0]])

    def test_large_events_survive_garbage_collection(self) -> None:
        subscribe("large", "runtime", {"standalone": True})
        texts = [str(size) * size for size in range(1, 150_000, 9_000)]

        for number, text in enumerate(texts):
            events = [event("copy", f"{number:02}-{copy}", data=text[copy:]) for copy in range(4)]
            BROKER.publish("large", events)
            received = sorted(BROKER.receive("large", 4), key=lambda each: each["id"])
            for got, sent in zip(received, events, strict=True):
                self.assertTrue(got["data"] == sent["data"], sent["id"])


class Endurance(unittest.TestCase):
    def test_memory_stays_bounded_over_100_000_events(self) -> None:
        push("runtime")
        subscribe("endurance", "runtime", {"standalone": True})
        failures = BROKER.metric("millrace_plugin_failures_total")

        for batch in range(100):
            data = {"batch": batch, "text": "x" * 200}
            events = [event("garbage", f"{batch}-{number}", data=data) for number in range(1000)]
            BROKER.publish("endurance", events)
        BROKER.publish("endurance", [event("memory", "last")])

        # Each event allocates 4 KiB, so one instance has served nearly all of them.
        report = wait_for_log("runtime", r"allocated (\d+) MiB in (\d+) MiB")
        print(report[0])
        self.assertGreater(int(report[1]), 350)
        self.assertLess(int(report[2]), 24)
        self.assertEqual(BROKER.metric("millrace_plugin_failures_total"), failures)


if __name__ == "__main__":
    unittest.main(verbosity=2)
