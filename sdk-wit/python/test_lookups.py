"""Lookups in the test harness."""

import json
import logging
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import TestCase, TestResult, defaultTestLoader

from millrace_plugin import Description, Output, Reject, Transform, lookups
from millrace_plugin.testing import Harness, case_tests

LOOKUPS = {
    "customers": {"rows": {"007": {"plan": "pro"}, "12": {"plan": "free"}}},
    "tiers": {"rows": {"-1.5": "debt", "0": "none", "9": "low", "010": "high"}},
    "mixed": {"rows": {"9": "nine", "10": "ten", "z": "letter", "é": "accent"}},
    "keys": {"secrets": {"email": "Jefe"}},
}


def transform_to(compute: Callable[[], Any], is_declared: bool = True) -> type[Transform]:
    """Returns a plugin whose output is the result of `compute`."""

    class Computing(Transform):
        description = Description("computing", "1.0.0", "A plugin for tests.")
        uses_lookups = is_declared

        def transform(self, event):
            return [Output(compute())]

    return Computing


def answer_of(compute: Callable[[], Any]) -> dict[str, Any]:
    return Harness(transform_to(compute), lookups=LOOKUPS).run({})


def result_of(function: Callable[..., Any], *arguments: Any) -> Any:
    return answer_of(lambda: function(*arguments))["outputs"][0]["data"]


class LookupsTest(TestCase):
    def test_get_finds_only_the_exact_key(self):
        self.assertEqual(result_of(lookups.get, "customers", "007"), {"plan": "pro"})
        self.assertEqual(result_of(lookups.get, "customers", 12), {"plan": "free"})
        for missing in ("7", 7, "", None):
            self.assertIsNone(result_of(lookups.get, "customers", missing))
        self.assertEqual(result_of(lookups.get, "customers", "7", {}), {})

    def test_floor_compares_decimal_keys_by_value(self):
        for key, value in (
            ("-2", None),
            ("-1.50", "debt"),
            (-1e-7, "debt"),
            (9.99, "low"),
            ("9.99999999999999999999999999999999", "low"),
            (Decimal("1E+1"), "high"),
            (100, "high"),
            ("1e3", None),
            ("ten", None),
            (None, None),
        ):
            self.assertEqual(result_of(lookups.floor, "tiers", key), value, key)

    def test_floor_compares_other_keys_by_bytes(self):
        for key, value in (("0", None), ("11", "ten"), ("99", "nine"), ("zz", "letter")):
            self.assertEqual(result_of(lookups.floor, "mixed", key), value, key)

    def test_hmac_gives_the_value_of_rfc_4231(self):
        message = "what do ya want for nothing?"
        expected = "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        for data in (message, message.encode()):
            digest = result_of(lambda given: lookups.hmac("keys", "email", given).hex(), data)
            self.assertEqual(digest, expected)

    def test_a_denial_fails_the_event_even_if_the_plugin_catches_it(self):
        def catching(function, *arguments):
            try:
                return function(*arguments)
            except Exception:  # noqa: BLE001 - plugins do this
                return None

        for call, detail in (
            ((lookups.get, "other", "a"), "`other` is not pinned"),
            ((lookups.hmac, "other", "a", ""), "`other` is not pinned"),
            ((lookups.get, "keys", "email"), "is secret"),
            ((lookups.floor, "keys", "email"), "is secret"),
            ((lookups.hmac, "customers", "007", ""), "is a table"),
            ((lookups.hmac, "keys", "phone", ""), "no secret `phone`"),
        ):
            failure = answer_of(lambda call=call: catching(*call))["reject"]
            self.assertEqual(failure["code"], "plugin_denied")
            self.assertIn(detail, failure["detail"])

    def test_an_argument_of_the_wrong_type_fails_the_event(self):
        for compute, detail in (
            (lambda: lookups.get("customers", ["007"]), "a string or a number, not list"),
            (lambda: lookups.get("customers", True), "a string or a number, not bool"),
            (lambda: lookups.get("customers", "\ud800"), "surrogates"),
            (lambda: lookups.get(None, "007"), "named by a string"),
            (lambda: lookups.hmac("keys", "email", 7), "a string or bytes, not int"),
        ):
            with self.assertLogs(level=logging.ERROR):
                self.assertIn(detail, answer_of(compute)["reject"]["detail"])

    def test_a_plugin_without_the_declaration_is_told_what_to_add(self):
        plugin = transform_to(lambda: lookups.get("customers", "007"), is_declared=False)
        with self.assertLogs(level=logging.ERROR):
            answer = Harness(plugin, lookups=LOOKUPS).run({})
        self.assertIn("add `uses_lookups = True`", answer["reject"]["detail"])

    def test_each_harness_has_its_own_lookups_from_the_constructor_on(self):
        class Early(transform_to(list)):
            def __init__(self, config, destinations):
                self.first = lookups.get("table", "key")

            def transform(self, event):
                return [Output([self.first, lookups.get("table", "key")])]

        harnesses = [Harness(Early, lookups={"table": {"rows": {"key": row}}}) for row in "ab"]
        results = [harness.run({})["outputs"][0]["data"] for harness in harnesses]
        self.assertEqual(results, [["a", "a"], ["b", "b"]])
        with self.assertRaisesRegex(Reject, "`table` is not pinned"):
            Harness(Early)

    def test_a_lookup_needs_rows_or_secrets(self):
        with self.assertRaisesRegex(ValueError, "either `rows` or `secrets`"):
            Harness(transform_to(list), lookups={"customers": {"007": "pro"}})

    def test_a_case_file_gives_lookups(self):
        case = {"event": {}, "expect": {"outputs": [{"data": {"plan": "pro"}}]}}
        with TemporaryDirectory() as folder:
            file = Path(folder, "cases.json")
            file.write_text(json.dumps({"lookups": LOOKUPS, "cases": [case]}))
            tests = case_tests(transform_to(lambda: lookups.get("customers", "007")), file)

        result = defaultTestLoader.loadTestsFromTestCase(tests).run(TestResult())
        self.assertEqual((result.testsRun, result.failures, result.errors), (1, [], []))
