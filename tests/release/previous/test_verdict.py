"""No mistake in `may-fail`, and no run that is cut short, counts as a pass."""

import unittest

import verdict
from verdict import Results, Unchecked

ENTRY = "go a.two limit: keys may be longer\n"
RUST_OUTPUT = "failures:\n    a::two\n\ntest result: FAILED. 1 passed; 1 failed; 0 ignored\n\n"
SCENARIO_LINES = "passed    1 s  a.one\nFAILED   12 s  a.two\nTraceback\n"
SCENARIO_SUMMARY = "go: 1 failed, 1 passed in 12 s, after 3 s to install\n"


class VerdictTest(unittest.TestCase):
    def test_a_failure_is_allowed_only_for_the_listed_test_and_suite(self) -> None:
        allowed = verdict.parse_may_fail(f"# A comment.\nrelease 1.0.0\n{ENTRY}", "1.0.0")

        self.assertTrue(verdict.judge(Results({"a.one"}, {"a.two"}), allowed["go"])[0])
        self.assertFalse(verdict.judge(Results({"a.one"}, {"a.two"}), allowed["java"])[0])
        self.assertFalse(verdict.judge(Results(set(), {"a.one", "a.two"}), allowed["go"])[0])

    def test_a_wrong_entry_is_an_error(self) -> None:
        for entries, message in (
            ("go a.two flaky: at times", "no reason `flaky`"),
            ("ruby a.two limit: raised", "no suite `ruby`"),
            ("go a.two limit:", "what has changed"),
            (ENTRY * 2, "twice"),
        ):
            with self.assertRaisesRegex(Unchecked, message):
                verdict.parse_may_fail(f"release 1.0.0\n{entries}", "1.0.0")

    def test_the_list_does_not_outlive_its_release(self) -> None:
        with self.assertRaisesRegex(Unchecked, "another release"):
            verdict.parse_may_fail(f"release 1.0.0\n{ENTRY}", "1.1.0")

    def test_each_word_and_each_listed_test_must_exist(self) -> None:
        tests = ["a.one", "a.two"]
        self.assertEqual(verdict.select(tests, ["one"], ["a.two"]), ["a.one"])

        self.assertRaises(Unchecked, verdict.select, tests, ["one", "three"], [])
        self.assertRaises(Unchecked, verdict.select, tests, ["one"], ["a.tw"])
        self.assertRaises(Unchecked, verdict.select, [], [""], [])

    def test_all_integration_tests_must_end(self) -> None:
        tests = ["a::one", "a::two"]
        read = verdict.integration_results
        self.assertEqual(read(tests, RUST_OUTPUT, 101), Results({"a::one"}, {"a::two"}))

        self.assertRaises(Unchecked, read, tests, RUST_OUTPUT, -6)
        self.assertRaises(Unchecked, read, tests, "test a::one ... ok\n", 0)
        self.assertRaises(Unchecked, read, [*tests, "a::three"], RUST_OUTPUT, 101)

    def test_all_scenarios_must_end(self) -> None:
        tests = ["a.one", "a.two"]
        output = SCENARIO_LINES + SCENARIO_SUMMARY
        read = verdict.scenario_results
        self.assertEqual(read(tests, output, 1), Results({"a.one"}, {"a.two"}))

        self.assertRaises(Unchecked, read, tests, SCENARIO_LINES, 1)
        self.assertRaises(Unchecked, read, tests, "FAILED to install go\n", 1)
        self.assertRaises(Unchecked, read, [*tests, "a.three"], output, 1)
        self.assertRaises(Unchecked, read, ["a.one"], f"skipped 0 s  a.one\n{SCENARIO_SUMMARY}", 0)
