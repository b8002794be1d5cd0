"""Reads the file `may-fail` and the output of a suite, and decides whether anything broke."""

import re
from collections.abc import Collection
from dataclasses import dataclass

LANGUAGES = ("python", "typescript", "rust", "go", "java")
SUITES = ("integration", *LANGUAGES)
REASONS = ("wrong-result", "loss", "outage", "limit", "wording", "version", "format", "addition")


class Unchecked(Exception):
    """The check could not be made, so it has not passed."""


@dataclass(frozen=True)
class Results:
    passed: set[str]
    failed: set[str]


def parse_may_fail(text: str, version: str) -> dict[str, dict[str, str]]:
    """For each suite, the tests that may fail, with their reasons."""
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    if lines[:1] != [f"release {version}"]:
        raise Unchecked(f"may-fail is for another release; start anew with `release {version}`")

    allowed: dict[str, dict[str, str]] = {suite: {} for suite in SUITES}
    for line in lines[1:]:
        entry = re.fullmatch(r"(\S+) +(\S+) +(\S+): +(\S.*)", line)
        if not entry:
            raise Unchecked(f"may-fail: expected `SUITE TEST REASON: what has changed`: {line}")

        suite, test, reason, change = entry.groups()
        if suite not in SUITES:
            raise Unchecked(f"may-fail: no suite `{suite}`; there are {', '.join(SUITES)}")
        if reason not in REASONS:
            raise Unchecked(f"may-fail: no reason `{reason}`; there are {', '.join(REASONS)}")
        if test in allowed[suite]:
            raise Unchecked(f"may-fail lists {test} twice")
        allowed[suite][test] = f"{reason}: {change}"
    return allowed


def select(tests: list[str], words: list[str], allowed: Collection[str]) -> list[str]:
    """The tests with one of the words in their name. Each word and allowed test must exist."""
    if unknown := sorted(set(allowed) - set(tests)):
        raise Unchecked(f"may-fail lists tests that the suite lacks: {', '.join(unknown)}")
    for word in words:
        if not any(word in test for test in tests):
            raise Unchecked(f"no test has `{word}` in its name")

    return [test for test in tests if any(word in test for word in words)]


def integration_results(selected: list[str], output: str, code: int) -> Results:
    """Reads only the final summary, since child processes can write into the lines before it."""
    summary = re.search(
        r"(?:^failures:\n((?:    \S+\n)+)\n)?^test result: \w+\. (\d+) passed;.*\s*\Z",
        output,
        re.MULTILINE,
    )
    if summary:
        failed = set((summary[1] or "").split())
        passed = set(selected) - failed
        if int(summary[2]) == len(passed) and code == (101 if failed else 0):
            return Results(passed, failed)
    raise Unchecked(f"the tests did not run to their end (exit code {code})")


def scenario_results(selected: list[str], output: str, code: int) -> Results:
    """Reads the output of `tests/clients/run` for one language."""
    lines = re.findall(r"^(passed|skipped|FAILED) +\d+ s  ([\w.]+)", output, re.MULTILINE)
    passed = {name for outcome, name in lines if outcome == "passed"}
    failed = {name for outcome, name in lines if outcome == "FAILED"}

    is_complete = {name for _, name in lines} == set(selected) and output.endswith("to install\n")
    if not is_complete or code != (1 if failed else 0):
        raise Unchecked(f"the scenarios did not run to their end (exit code {code})")
    if not passed and not failed:
        raise Unchecked("all selected scenarios were skipped")
    return Results(passed, failed)


def judge(results: Results, allowed: dict[str, str]) -> tuple[bool, list[str]]:
    """Whether nothing broke, and the lines of the report."""
    excused = sorted(results.failed & allowed.keys())
    broken = sorted(results.failed - allowed.keys())

    lines = [f"may fail, but passed: {test}" for test in sorted(results.passed & allowed.keys())]
    lines += [f"failed as allowed: {test} ({allowed[test]})" for test in excused]
    lines += [f"BROKEN: {test}" for test in broken]
    lines += [f"{len(results.passed)} passed, {len(excused)} allowed to fail, {len(broken)} broken"]
    return not broken, lines
