"""Reads the output of a suite, and decides whether anything broke."""

import re
from collections.abc import Callable
from dataclasses import dataclass

from waivers import Correction, Failure, Unchecked, Waiver

PANIC = re.compile(r"^thread '.*' (?:\(\d+\) )?panicked at (\S+:\d+):\d+:\n", re.MULTILINE)
# How a thread passes on the panic of another, which is in the output too.
PASSED_ON = re.compile(r"a scoped thread panicked$|.*: Any \{ \.\. \}$", re.MULTILINE)
SCENARIO = re.compile(r"^(passed|skipped|FAILED) +\d+ s  ([\w.]+)", re.MULTILINE)
SCENARIO_FRAME = re.compile(r'^  File ".*/(tests/clients/scenarios/.*)", line (\d+)', re.MULTILINE)


@dataclass(frozen=True)
class Results:
    passed: set[str]
    # The failed assertions of each test. The list is empty if the output names none.
    failed: dict[str, list[Failure]]


# Runs tests, on the release's files with these corrections.
Runner = Callable[[list[str], list[Correction]], Results]


def select(tests: list[str], words: list[str], waivers: list[Waiver]) -> list[str]:
    """The tests with one of the words in their name. Each word and listed test must exist."""
    if unknown := sorted({waiver.test for waiver in waivers} - set(tests)):
        raise Unchecked(f"may-fail lists tests that the suite lacks: {', '.join(unknown)}")
    for word in words:
        if not any(word in test for test in tests):
            raise Unchecked(f"no test has `{word}` in its name")

    return [test for test in tests if any(word in test for word in words)]


def integration_results(selected: list[str], output: str, code: int) -> Results:
    """Counts by the final summary, since child processes can write into the lines before it."""
    summary = re.search(
        r"(?:^failures:\n((?:    \S+\n)+)\n)?^test result: \w+\. (\d+) passed;.*\s*\Z",
        output,
        re.MULTILINE,
    )
    if summary:
        failed = set((summary[1] or "").split())
        passed = set(selected) - failed
        if int(summary[2]) == len(passed) and code == (101 if failed else 0):
            parts = re.split(r"(?m)^---- (\S+) stdout ----\n", output[: summary.start()])
            printed = dict(zip(parts[1::2], parts[2::2], strict=True))
            return Results(passed, {test: panics(printed.get(test, "")) for test in failed})
    raise Unchecked(f"the tests did not run to their end (exit code {code})")


def panics(printed: str) -> list[Failure]:
    """The failed assertions in the output of one test, from all its threads."""
    parts = PANIC.split(printed)
    failures = map(Failure, parts[1::2], parts[2::2])
    return [failure for failure in failures if not PASSED_ON.match(failure.message)]


def scenario_results(selected: list[str], output: str, code: int) -> Results:
    """Reads the output of `tests/clients/run` for one language."""
    parts = SCENARIO.split(output)
    reports = list(zip(parts[1::3], parts[2::3], parts[3::3], strict=True))
    passed = {name for outcome, name, _ in reports if outcome == "passed"}
    failed = {name: raised(details) for outcome, name, details in reports if outcome == "FAILED"}

    is_complete = set(parts[2::3]) == set(selected) and output.endswith("to install\n")
    if not is_complete or code != (1 if failed else 0):
        raise Unchecked(f"the scenarios did not run to their end (exit code {code})")
    if not passed and not failed:
        raise Unchecked("all selected scenarios were skipped")
    return Results(passed, failed)


def raised(details: str) -> list[Failure]:
    """The exception that ended a scenario, at the last line of a scenario in its traceback."""
    traceback = details.partition("the proxy's last requests:")[0]
    frames = list(SCENARIO_FRAME.finditer(traceback))
    if not frames:
        return []

    # The frames are indented, and the exception follows them.
    frame = frames[-1]
    exception = re.search(r"\n(\S.*)", traceback[frame.end() :], re.DOTALL)
    return [Failure(f"{frame[1]}:{frame[2]}", exception[1])] if exception else []


def covering(waivers: list[Waiver], failures: list[Failure]) -> list[Waiver]:
    return [waiver for waiver in waivers if any(map(waiver.covers, failures))]


def finish(
    run: Runner, test: str, failures: list[Failure], waivers: list[Waiver]
) -> tuple[list[Waiver], list[Failure] | None]:
    """Repeats a test with the corrections of its failures, until it passes or fails otherwise.

    Returns the entries that were needed, and the last failures, which are None after a pass.
    """
    needed: list[Waiver] = []
    while further := [waiver for waiver in covering(waivers, failures) if waiver not in needed]:
        needed += further
        results = run([test], [waiver.correction for waiver in needed if waiver.correction])
        if test in results.passed:
            return needed, None
        failures = results.failed[test]
    return needed, failures


def excuse(
    run: Runner, test: str, failures: list[Failure], waivers: list[Waiver]
) -> tuple[list[Waiver], list[Failure] | None]:
    """The entries that a failed test needs, and its other failures, or None if it has none."""
    if any(waiver.correction for waiver in waivers):
        return finish(run, test, failures, waivers)

    others = [failure for failure in failures if not covering(waivers, [failure])]
    is_excused = bool(failures) and not others
    return covering(waivers, failures), None if is_excused else others


def judge(run: Runner, tests: list[str], waivers: list[Waiver]) -> tuple[bool, list[str]]:
    """Runs the tests. Returns whether nothing broke, and the lines of the report."""
    results = run(tests, [])

    needed: list[Waiver] = []
    broken: dict[str, list[Failure]] = {}
    for test, failures in sorted(results.failed.items()):
        of_test = [waiver for waiver in waivers if waiver.test == test]
        used, others = excuse(run, test, failures, of_test)
        needed += used
        if others is not None:
            broken[test] = others

    # A broken test may have stopped before a listed assertion.
    intact = results.passed | (results.failed.keys() - broken.keys())
    unused = [waiver for waiver in waivers if waiver.test in intact and waiver not in needed]

    lines = [f"may fail, but did not: {waiver.test}: {waiver.failure!r}" for waiver in unused]
    lines += [f"waived: {waiver.test} ({waiver.reason}: {waiver.change})" for waiver in needed]
    for test, failures in broken.items():
        lines.append(f"BROKEN: {test}")
        lines += [f"  at {failure.at}: {first_line(failure.message)}" for failure in failures]

    waived_count = len(results.failed) - len(broken)
    lines.append(f"{len(results.passed)} passed, {waived_count} with waivers, {len(broken)} broken")
    return not broken, lines


def first_line(text: str) -> str:
    return text.partition("\n")[0]
