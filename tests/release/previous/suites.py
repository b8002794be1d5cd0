"""Builds and runs the test suites of a released commit."""

import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from verdict import Results, integration_results, scenario_results
from waivers import CORRECTABLE, MUST_FINISH, Correction, Unchecked

ROOT = Path(__file__).resolve().parents[3]
# Resolved, so that several checkouts can share one build through a link.
CACHE = (ROOT / ".cache/previous").resolve()
# Wrappers of programs that the release's tests run.
WRAPPERS = Path(__file__).resolve().parent / "bin"
# An ignored test that a step of the default tier runs.
MARKED_TEST = re.compile(r'run by tests/run [\w-]+"\]\s*(?:async )?fn (\w+)')
# The files of a driver that follow the library's version and dependencies.
PACKAGING = {"install", "package", "unpack", "Cargo.toml", "Cargo.lock", "requirements.txt"}
# The programs in a library's folder that use only its public API. The tests of Python and Java
# also use private names, which may change.
PUBLIC_PROGRAMS = re.compile(
    r"broker/clients/(\w+/README\.md|go/\w+_test\.go|(rust|typescript|cpp)/tests/.*)"
)


def output_of(command: list[str | Path], folder: Path = ROOT) -> str:
    return subprocess.check_output(command, cwd=folder, stdin=subprocess.DEVNULL, text=True)


def run_shown(command: list[str | Path], folder: Path) -> tuple[str, int]:
    """Shows a command's output while it runs, and returns it with the exit code."""
    lines = []
    with subprocess.Popen(
        command,
        cwd=folder,
        env=os.environ | {"PATH": f"{WRAPPERS}:{os.environ['PATH']}"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        errors="replace",
    ) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            lines.append(line)
    return "".join(lines), process.returncode


def extract(commit: str, folder: Path, *paths: str) -> None:
    archive = subprocess.check_output(["git", "archive", commit, *paths], cwd=ROOT)

    # The files get the current time (-m): cargo would take older ones as already compiled.
    folder.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-m", "-C", folder], input=archive, check=True)


@contextmanager
def cache_lock() -> Iterator[None]:
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


class Integration:
    """The release's integration tests, with the pages, plugins and fixtures that they read."""

    def __init__(self, commit: str) -> None:
        self._commit = commit
        self._source = CACHE / commit / "source"
        # The harness keeps compiled plugins two levels above its binary.
        self._binary = CACHE / commit / "deps/integration"

        with cache_lock():
            # The binary contains the path of its source, so a moved cache is built again.
            stamp = CACHE / commit / "built-from"
            if not stamp.exists() or stamp.read_text() != str(self._source):
                self._build(commit)
                stamp.write_text(str(self._source))

    def _build(self, commit: str) -> None:
        print(f"building the tests of {commit} into {CACHE} (once)", flush=True)
        shutil.rmtree(CACHE / commit, ignore_errors=True)
        extract(commit, self._source)

        # Inside the source, cargo would merge the release's settings with those of the checkout.
        command: list[str | Path] = ["cargo", "test", "--locked", "--no-run", "--test=integration"]
        command += ["--manifest-path", self._source / "Cargo.toml"]
        command += ["--target-dir", CACHE / "target", "--message-format=json-render-diagnostics"]
        messages = map(json.loads, output_of(command).splitlines())
        (executable,) = (
            message["executable"]
            for message in messages
            if message.get("executable") and message["target"]["name"] == "integration"
        )

        self._binary.parent.mkdir()
        shutil.copy(executable, self._binary)

    def _list(self, *options: str) -> list[str]:
        listing = output_of([self._binary, "--list", *options])
        return re.findall(r"^(\S+): test$", listing, re.MULTILINE)

    def tests(self) -> list[str]:
        """Those of the default tier, except the architecture rules, which only read the source."""
        files = (self._source / "tests/integration").rglob("*.rs")
        marked = {name for file in files for name in MARKED_TEST.findall(file.read_text())}

        left_out = {test for test in self._list("--ignored") if test.split("::")[-1] not in marked}
        tests = [test for test in self._list("--skip", "architecture::") if test not in left_out]

        # Otherwise a renamed test of the manual could be waived like any other.
        for prefix in MUST_FINISH:
            if not any(test.startswith(prefix) for test in tests):
                raise Unchecked(f"no test begins with `{prefix}`; update MUST_FINISH in waivers.py")
        return tests

    def run(self, tests: list[str], corrections: list[Correction]) -> Results:
        command: list[str | Path] = [self._binary, "--include-ignored", "--exact", *tests]

        # The binary reads its files at a fixed path, where an earlier run may have corrected them.
        with cache_lock():
            extract(self._commit, self._source, *CORRECTABLE)
            for correction in corrections:
                self._correct(correction)
            return integration_results(tests, *run_shown(command, self._source / "tests"))

    def _correct(self, correction: Correction) -> None:
        path = self._source / correction.file
        if not path.is_file():
            raise Unchecked(f"may-fail: the release has no file {correction.file}")

        print(f"correcting {correction.file}: {correction.old!r}", flush=True)
        path.write_text(correction.apply(path.read_text()))


class Conformance:
    """The release's scenarios and driver for a language, in a folder with today's libraries."""

    def __init__(self, commit: str, language: str, folder: Path) -> None:
        self._language = language
        self._suite = folder / "tests/clients"

        released = output_of(["git", "ls-tree", "-r", "--name-only", commit]).splitlines()
        extract(commit, folder, "tests/clients", *filter(PUBLIC_PROGRAMS.fullmatch, released))

        for path in todays_files():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, folder / path)

        # The drivers share their tools and compiled dependencies with today's.
        (ROOT / ".cache").mkdir(exist_ok=True)
        (folder / ".cache").symlink_to(ROOT / ".cache")

    def tests(self) -> list[str]:
        # The runner has no option that lists them.
        program = "import runpy; run = runpy.run_path('run'); "
        program += "print(*map(run['name'], run['SCENARIOS']))"
        return output_of([sys.executable, "-c", program], self._suite).split()

    def run(self, tests: list[str], corrections: list[Correction]) -> Results:
        assert not corrections, "only integration tests read pages and recorded scripts"
        command: list[str | Path] = [self._suite / "run", self._language, "--only", ",".join(tests)]
        return scenario_results(tests, *run_shown(command, self._suite))


def todays_files() -> list[str]:
    """The libraries as they are in the working tree, and what lints and installs them."""

    def files_in(*paths: str) -> list[str]:
        listing = output_of(["git", "ls-files", "-co", "--exclude-standard", *paths])
        return [path for path in listing.splitlines() if (ROOT / path).exists()]

    libraries = [path for path in files_in("broker/clients") if not PUBLIC_PROGRAMS.fullmatch(path)]
    drivers = files_in("tests/clients/drivers")
    packaging = [path for path in drivers if Path(path).name in PACKAGING]
    return libraries + packaging + files_in(".ci/linters", "clippy.toml")
