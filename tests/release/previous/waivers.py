"""Reads the file `may-fail`, in which each entry waives one assertion of a released test."""

import re
import tomllib
from dataclasses import dataclass
from pathlib import PurePosixPath

LANGUAGES = ("python", "typescript", "rust", "go", "java", "cpp")
SUITES = ("integration", *LANGUAGES)
REASONS = ("wrong-result", "loss", "outage", "limit", "wording", "version", "format", "addition")

# How the names of the tests of the manual and of stored data begin. One assertion in such a test
# checks many pages or responses, so the test must run to its end.
MUST_FINISH = (
    "docs::",
    "released::commands::",
    "released::interface::",
    "released::stored::",
    "admin::proxy::the_documented_configuration",
    "catalog::shipped_plugins::the_manifest_describes",
    "observe::metrics::the_document_names",
)
# Where the pages and the recorded scripts are.
CORRECTABLE = ("README.md", "broker/docs", "tests/release")
# What separates the expectations in a file: the fences of a page, and the requests of a script.
SEPARATORS = {
    ".md": re.compile(r"(^```.*)", re.MULTILINE),
    ".txt": re.compile(r"(^(?:GET|PUT|POST|DELETE|RUN) .*(?:\n .*)*)", re.MULTILINE),
}

COMMON_FIELDS = {"suite", "test", "failure", "reason", "change"}


class Unchecked(Exception):
    """The check could not be made, so it has not passed."""


@dataclass(frozen=True)
class Failure:
    """A failed assertion. `at` is its `FILE:LINE` in the release."""

    at: str
    message: str


@dataclass(frozen=True)
class Correction:
    """Replaces one expectation in a page or a recorded script of the release."""

    file: str
    old: str
    new: str

    def apply(self, text: str) -> str:
        """Returns the corrected text of the file, in which one block or response differs."""
        if (count := text.count(self.old)) != 1:
            raise Unchecked(f"may-fail: {self.file} has {self.old!r} {count} times, not once")
        corrected = text.replace(self.old, self.new)

        # The parts alternate between expectations and separators.
        separator = SEPARATORS[PurePosixPath(self.file).suffix]
        before = separator.split(text)
        after = separator.split(corrected)
        if before[1::2] == after[1::2]:
            changed = [old for old, new in zip(before, after, strict=True) if old != new]
            if len(changed) == 1:
                return corrected
        raise Unchecked(f"may-fail: replacing {self.old!r} must change one block or response")


@dataclass(frozen=True)
class Waiver:
    """An entry. It has a correction if its test must finish, and otherwise a place."""

    test: str
    failure: str
    reason: str
    change: str
    at: str | None
    correction: Correction | None

    def covers(self, failure: Failure) -> bool:
        return self.failure in failure.message and self.at in (None, failure.at)


def parse_may_fail(text: str, version: str) -> dict[str, list[Waiver]]:
    """Returns the entries of each suite."""
    try:
        document = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise Unchecked(f"may-fail is not valid TOML: {error}") from error

    if document.pop("release", None) != version:
        raise Unchecked(f'may-fail is for another release; start anew with `release = "{version}"`')
    entries = document.pop("assertion", [])
    if document or not isinstance(entries, list):
        raise Unchecked("may-fail: expected only `release` and tables `[[assertion]]`")

    waivers: dict[str, list[Waiver]] = {suite: [] for suite in SUITES}
    for entry in entries:
        check_entry(entry)
        waiver = waiver_of(entry)
        if waiver in waivers[entry["suite"]]:
            raise Unchecked(f"may-fail lists an assertion of {waiver.test} twice")
        waivers[entry["suite"]].append(waiver)
    return waivers


def check_entry(entry: dict[str, str]) -> None:
    test = str(entry.get("test", "an entry"))
    if test.startswith(MUST_FINISH):
        fields = COMMON_FIELDS | {"file", "old", "new"}
        subject = f"{test} checks the manual or stored data, so it"
    else:
        fields = COMMON_FIELDS | {"at"}
        subject = test

    if entry.keys() != fields:
        raise Unchecked(f"may-fail: {subject} needs exactly {', '.join(sorted(fields))}")
    for field, value in entry.items():
        if not isinstance(value, str) or not (value.strip() or field == "new"):
            raise Unchecked(f"may-fail: {test} needs a text as `{field}`")

    if entry["suite"] not in SUITES:
        raise Unchecked(f"may-fail: no suite `{entry['suite']}`; there are {', '.join(SUITES)}")
    if entry["reason"] not in REASONS:
        raise Unchecked(f"may-fail: no reason `{entry['reason']}`; there are {', '.join(REASONS)}")
    if "file" in entry and not is_correctable(PurePosixPath(entry["file"])):
        raise Unchecked(f"may-fail: {entry['file']} is neither a page nor a recorded script")


def is_correctable(file: PurePosixPath) -> bool:
    is_inside = any(map(file.is_relative_to, CORRECTABLE)) and ".." not in file.parts
    # The facts of an interface hold without exception.
    return is_inside and file.suffix in SEPARATORS and file.name != "interface.txt"


def waiver_of(entry: dict[str, str]) -> Waiver:
    correction = Correction(entry["file"], entry["old"], entry["new"]) if "file" in entry else None
    return Waiver(
        test=entry["test"],
        failure=entry["failure"],
        reason=entry["reason"],
        change=entry["change"],
        at=entry.get("at"),
        correction=correction,
    )
