"""Which files count towards a component's source digest."""

import builtins
import io
import os
import runpy
from collections.abc import Callable
from importlib.machinery import SourceFileLoader
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import TestCase

from millrace_plugin.inputs import Recorder


def inputs_of(use: Callable[[Path], Any], files: dict[str, str], mount: str = "0") -> str:
    """Returns what is recorded while `use` works in a new folder with these files."""
    with TemporaryDirectory() as root:
        folder = Path(root, mount)
        folder.mkdir()
        for name, content in files.items():
            (folder / name).write_text(content)

        recorder = Recorder(root)
        recorder.start()
        try:
            use(folder)
        finally:
            recorder.stop()

        recorder.save(f"{root}/inputs", {})
        return Path(root, "inputs").read_text()


def read_text(folder: Path) -> str:
    return (folder / "a").read_text()


class InputsTest(TestCase):
    def test_each_way_to_read_a_file_records_its_content(self):
        for use in (
            read_text,
            lambda folder: open(file=folder / "a").close(),
            lambda folder: io.FileIO(folder / "a").close(),
            lambda folder: os.close(os.open(folder / "a", os.O_RDONLY)),
            lambda folder: runpy.run_path(str(folder / "a")),
            lambda folder: SourceFileLoader("a", "a").get_data(str(folder / "a")),
        ):
            first = inputs_of(use, {"a": "1"})
            self.assertNotEqual(first, inputs_of(use, {"a": "2"}))
            self.assertEqual(first, inputs_of(use, {"a": "1", "unused": ""}))

    def test_a_test_or_listing_records_which_files_exist(self):
        for use in (
            lambda folder: (folder / "a").exists(),
            lambda folder: list(folder.glob("*")),
            lambda folder: os.listdir(folder),
        ):
            first = inputs_of(use, {"a": ""})
            self.assertNotEqual(first, inputs_of(use, {"b": ""}))
            self.assertEqual(first, inputs_of(use, {"a": "", "plugin.wasm": "", ".git": ""}))

    def test_the_place_of_a_package_does_not_count(self):
        first = inputs_of(read_text, {"a": ""}, mount="3")
        self.assertIn("'a'", first)
        self.assertEqual(first, inputs_of(read_text, {"a": ""}, mount="4"))

    def test_the_file_functions_are_restored(self):
        before = (builtins.open, io.FileIO, os.stat, SourceFileLoader.get_data)
        inputs_of(read_text, {"a": ""})
        self.assertEqual((builtins.open, io.FileIO, os.stat, SourceFileLoader.get_data), before)
