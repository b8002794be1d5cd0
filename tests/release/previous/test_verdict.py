"""An entry in `may-fail` excuses one assertion, and a run that is cut short is no pass."""

import unittest

import verdict
from verdict import Results
from waivers import Correction, Failure, Unchecked, Waiver

TOO_LONG = Failure("a.rs:7", "expected 422, got 200\n")
LIMIT = Waiver("a::two", "got 200", "limit", "keys may be longer", "a.rs:7", None)

RUST_OUTPUT = """
---- a::two stdout ----
printed before

thread '<unnamed>' (12) panicked at a.rs:7:5:
expected 422, got 200
thread '/a folder/0.1.0' panicked at b.rs:9:1:
lost

thread 'a::two' (11) panicked at a.rs:3:5:
a scoped thread panicked

failures:
    a::two

test result: FAILED. 1 passed; 1 failed; 0 ignored

"""
SCENARIO_LINES = """passed    1 s  a.one
FAILED   12 s  a.two
Traceback (most recent call last):
  File "/copy/tests/clients/run", line 52, in play
    scenario(scene)
  File "/copy/tests/clients/scenarios/a.py", line 20, in two
    equal(status, 422)
  File "/copy/tests/clients/harness/scene.py", line 30, in equal
    assert found == expected
AssertionError: got 200
the proxy's last requests:
POST /v1/queues
"""
SCENARIO_SUMMARY = "go: 1 failed, 1 passed in 12 s, after 3 s to install\n"

PAGE_TEST = "docs::pages"
PAGE = "```text\none\n```\n\n```text\ntwo\n```\n\n```text\nthree\n```\n"


def judge_failures(failures: list[Failure], waivers: list[Waiver]) -> tuple[bool, list[str]]:
    """Judges a run in which `a::one` passes and `a::two` fails."""
    results = Results({"a::one"}, {"a::two": failures})
    return verdict.judge(lambda _tests, _corrections: results, ["a::one", "a::two"], waivers)


def reworded(old: str, new: str) -> Waiver:
    correction = Correction("README.md", old, new)
    return Waiver(PAGE_TEST, f"the page shows {old}", "wording", "reworded", None, correction)


def judge_page(printed: list[str], waivers: list[Waiver]) -> tuple[bool, list[str]]:
    """Judges a test that stops at the first block of `PAGE` that differs from `printed`."""

    def run(_tests: list[str], corrections: list[Correction]) -> Results:
        page = PAGE
        for correction in corrections:
            page = correction.apply(page)

        for shown, line in zip(page.splitlines()[1::4], printed, strict=True):
            if shown != line:
                return Results(set(), {PAGE_TEST: [Failure("p.rs:1", f"the page shows {shown}")]})
        return Results({PAGE_TEST}, {})

    return verdict.judge(run, [PAGE_TEST], waivers)


class OrdinaryTest(unittest.TestCase):
    def test_the_listed_assertion_may_fail(self) -> None:
        report = [
            "waived: a::two (limit: keys may be longer)",
            "1 passed, 1 with waivers, 0 broken",
        ]
        self.assertEqual(judge_failures([TOO_LONG], [LIMIT]), (True, report))

    def test_any_other_failure_of_a_listed_test_is_a_break(self) -> None:
        other_text = Failure("a.rs:7", "expected 422, got 500")
        other_place = Failure("a.rs:8", TOO_LONG.message)

        for failures in ([other_text], [other_place], [TOO_LONG, other_place], []):
            has_passed, lines = judge_failures(failures, [LIMIT])
            self.assertFalse(has_passed, failures)
            self.assertIn("BROKEN: a::two", lines)

    def test_an_entry_does_not_cover_another_test(self) -> None:
        waiver = Waiver("a::one", "got 200", "limit", "keys may be longer", "a.rs:7", None)
        report = [
            "may fail, but did not: a::one: 'got 200'",
            "BROKEN: a::two",
            "  at a.rs:7: expected 422, got 200",
            "1 passed, 0 with waivers, 1 broken",
        ]
        self.assertEqual(judge_failures([TOO_LONG], [waiver]), (False, report))


class ManualTest(unittest.TestCase):
    def test_each_listed_block_is_corrected_until_the_test_passes(self) -> None:
        waivers = [reworded("three", "3"), reworded("one", "1")]
        has_passed, lines = judge_page(["1", "two", "3"], waivers)

        self.assertTrue(has_passed)
        self.assertEqual(sum(line.startswith("waived") for line in lines), 2)

    def test_a_block_after_the_listed_one_must_pass(self) -> None:
        has_passed, lines = judge_page(["1", "two", "3"], [reworded("one", "1")])

        self.assertFalse(has_passed)
        self.assertIn("  at p.rs:1: the page shows three", lines)

    def test_the_corrected_block_must_pass(self) -> None:
        self.assertFalse(judge_page(["none", "two", "three"], [reworded("one", "1")])[0])

    def test_a_correction_applies_only_after_its_failure(self) -> None:
        waivers = [reworded("one", "1"), reworded("two", "2")]
        has_passed, lines = judge_page(["1", "two", "three"], waivers)

        self.assertTrue(has_passed)
        self.assertIn("may fail, but did not: docs::pages: 'the page shows two'", lines)


class OutputTest(unittest.TestCase):
    def test_each_word_and_each_listed_test_must_exist(self) -> None:
        tests = ["a::one", "a::two"]
        self.assertEqual(verdict.select(tests, ["one"], [LIMIT]), ["a::one"])

        self.assertRaises(Unchecked, verdict.select, tests, ["one", "three"], [])
        self.assertRaises(Unchecked, verdict.select, ["a::one", "a::twofold"], ["one"], [LIMIT])
        self.assertRaises(Unchecked, verdict.select, [], [""], [])

    def test_the_panics_of_all_threads_are_found(self) -> None:
        results = verdict.integration_results(["a::one", "a::two"], RUST_OUTPUT, 101)
        failures = [TOO_LONG, Failure("b.rs:9", "lost\n\n")]
        self.assertEqual(results, Results({"a::one"}, {"a::two": failures}))

    def test_all_integration_tests_must_end(self) -> None:
        tests = ["a::one", "a::two"]
        read = verdict.integration_results

        self.assertRaises(Unchecked, read, tests, RUST_OUTPUT, -6)
        self.assertRaises(Unchecked, read, tests, "test a::one ... ok\n", 0)
        self.assertRaises(Unchecked, read, [*tests, "a::three"], RUST_OUTPUT, 101)

    def test_the_failure_of_a_scenario_has_its_line_and_no_logs(self) -> None:
        results = verdict.scenario_results(["a.one", "a.two"], SCENARIO_LINES + SCENARIO_SUMMARY, 1)
        failure = Failure("tests/clients/scenarios/a.py:20", "AssertionError: got 200\n")
        self.assertEqual(results, Results({"a.one"}, {"a.two": [failure]}))

    def test_all_scenarios_must_end(self) -> None:
        tests = ["a.one", "a.two"]
        output = SCENARIO_LINES + SCENARIO_SUMMARY
        read = verdict.scenario_results

        self.assertRaises(Unchecked, read, tests, SCENARIO_LINES, 1)
        self.assertRaises(Unchecked, read, tests, "FAILED to install go\n", 1)
        self.assertRaises(Unchecked, read, [*tests, "a.three"], output, 1)
        self.assertRaises(Unchecked, read, ["a.one"], f"skipped 0 s  a.one\n{SCENARIO_SUMMARY}", 0)
