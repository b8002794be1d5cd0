"""No entry in `may-fail` can waive a whole test, and no mistake in it goes unnoticed."""

import json
import unittest
from pathlib import Path

from waivers import Correction, Unchecked, Waiver, parse_may_fail

HERE = Path(__file__).resolve().parent

COMMON = {"failure": "got 200", "reason": "limit", "change": "raised"}
ORDINARY = COMMON | {"suite": "go", "test": "a.two", "at": "a.py:7"}
MANUAL = COMMON | {"suite": "integration", "test": "docs::pages::each_page"}
CORRECTION = {"file": "broker/docs/a.md", "old": "422", "new": "200"}

PAGE = "Text.\n\n```sh\nfirst\n```\n\n```text\none\n```\n\n```text\ntwo\n```\n"
SCRIPT = 'GET /a\n< 200 {"n": 1}\nPUT /b {"x":\n    true}\n< 200 {"n": 2}\nGET /c\n< 404\n'


def parse(*entries: dict[str, str]) -> dict[str, list[Waiver]]:
    lines = ['release = "1.0.0"']
    for entry in entries:
        lines.append("[[assertion]]")
        lines += [f"{field} = {json.dumps(value)}" for field, value in entry.items()]
    return parse_may_fail("\n".join(lines), "1.0.0")


class ListTest(unittest.TestCase):
    def test_the_list_is_valid_for_the_last_release(self) -> None:
        version = (HERE.parent / "commits").read_text().split()[-2]
        self.assertIn("integration", parse_may_fail((HERE / "may-fail").read_text(), version))

    def test_the_list_does_not_outlive_its_release(self) -> None:
        with self.assertRaisesRegex(Unchecked, "another release"):
            parse_may_fail('release = "1.0.0"', "1.1.0")

    def test_an_entry_belongs_to_its_suite(self) -> None:
        waivers = parse(ORDINARY, MANUAL | CORRECTION)

        self.assertEqual([waiver.at for waiver in waivers["go"]], ["a.py:7"])
        self.assertEqual(waivers["integration"][0].correction, Correction(**CORRECTION))
        self.assertEqual(waivers["java"], [])

    def test_a_test_of_the_manual_or_of_stored_data_needs_a_correction(self) -> None:
        for test in ("docs::contract::fields", "released::stored::data", "released::commands::a"):
            with self.assertRaisesRegex(Unchecked, "checks the manual or stored data"):
                parse(MANUAL | {"test": test, "at": "a.rs:7"})

    def test_a_wrong_entry_is_an_error(self) -> None:
        for entries, message in (
            ([ORDINARY | {"reason": "flaky"}], "no reason `flaky`"),
            ([ORDINARY | {"suite": "ruby"}], "no suite `ruby`"),
            ([ORDINARY | {"change": ""}], "a text as `change`"),
            ([ORDINARY | {"failure": " "}], "a text as `failure`"),
            ([COMMON | {"suite": "go", "test": "a.two"}], "needs exactly at, "),
            ([ORDINARY | CORRECTION], "needs exactly at, "),
            ([ORDINARY, ORDINARY], "twice"),
        ):
            with self.assertRaisesRegex(Unchecked, message):
                parse(*entries)

    def test_other_syntax_is_an_error(self) -> None:
        for text, message in (("go a.two limit: raised", "TOML"), ("[[test]]", "expected only")):
            with self.assertRaisesRegex(Unchecked, message):
                parse_may_fail(f'release = "1.0.0"\n{text}', "1.0.0")

    def test_only_pages_and_recorded_scripts_are_corrected(self) -> None:
        for file in (
            "CHANGELOG.md",
            "broker/docs/../../CHANGELOG.md",
            "tests/release/1.0.0/manifest.json",
            "tests/release/1.0.0/interface.txt",
        ):
            with self.assertRaisesRegex(Unchecked, "neither a page nor"):
                parse(MANUAL | CORRECTION | {"file": file})


class CorrectionTest(unittest.TestCase):
    def test_one_block_or_response_is_replaced(self) -> None:
        page = Correction("a.md", "one", "1\nmore").apply(PAGE)
        self.assertIn("```text\n1\nmore\n```\n\n```text\ntwo\n", page)

        script = Correction("a.txt", "GET /c\n< 404", "GET /c\n< 410").apply(SCRIPT)
        self.assertTrue(script.endswith('< 200 {"n": 2}\nGET /c\n< 410\n'))

    def test_the_old_text_must_occur_once(self) -> None:
        for old, message in (("< 200", "2 times"), ("< 500", "0 times")):
            with self.assertRaisesRegex(Unchecked, message):
                Correction("a.txt", old, "< 204").apply(SCRIPT)

    def test_no_other_block_or_request_changes_or_disappears(self) -> None:
        for file, text, old, new in (
            ("a.md", PAGE, "```sh", "```console"),
            ("a.md", PAGE, "one\n```\n\n```text\ntwo", "1\n```\n\n```text\n2"),
            ("a.md", PAGE, PAGE, ""),
            ("a.md", PAGE, "one", "one"),
            ("a.txt", SCRIPT, "GET /c\n< 404\n", ""),
            ("a.txt", SCRIPT, "true", "false"),
            ("a.txt", SCRIPT, "2}\nGET /c\n< 404", "3}\nGET /c\n< 410"),
        ):
            with self.assertRaisesRegex(Unchecked, "must change one block or response"):
                Correction(file, old, new).apply(text)
