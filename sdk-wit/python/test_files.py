"""Which files of a package the component embeds."""

from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import TestCase

from millrace_plugin import files


class WalkTest(TestCase):
    def test_only_installed_packages_keep_their_hidden_files(self):
        with TemporaryDirectory() as folder:
            root = Path(folder)
            for path in ("theirs/.table", "mine/.env", "mine/rules.json", "x.dist-info/RECORD"):
                (root / path).parent.mkdir(exist_ok=True)
                (root / path).write_text("theirs/.table,,\n")

            found = [*files.walk(f"{root}/theirs"), *files.walk(f"{root}/mine")]

        self.assertEqual(found, [f"{root}/theirs/.table", f"{root}/mine/rules.json"])
