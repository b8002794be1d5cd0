"""Imports that the sandbox cannot satisfy: stand-ins, late imports and the causes of failures."""

import sys
from importlib import import_module, invalidate_caches
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import dedent, indent
from typing import Any
from unittest import TestCase
from unittest.mock import patch

from millrace_plugin import causes, standins
from millrace_plugin.dependencies import declarations
from millrace_plugin.preload import Preloader


def run(source: str) -> dict[str, Any]:
    """Runs a module with stand-ins, and returns its globals. Only Windows has `winreg`."""
    names: dict[str, Any] = {"__name__": "trial"}
    # The test runner's own handlers are no part of the plugin.
    boundary = {"__package__": "millrace_plugin", "source": dedent(source), "names": names}
    with standins.installed():
        exec("exec(source, names)", boundary)  # noqa: S102
    return names


class StandInTest(TestCase):
    def test_an_unused_import_is_tolerated(self):
        names = run("""
            import winreg
            from typing import Optional
            from winreg import HKEYType

            class Key(HKEYType): ...
            def read(a: HKEYType | None, b: Optional[HKEYType], c=winreg.KEY_READ): ...

            try:
                int("x")
            except winreg.error:
                caught = "winreg"
            except ValueError:
                caught = "value"
        """)
        self.assertEqual(names["caught"], "value")
        self.assertNotIn("winreg", sys.modules)

    def test_each_use_names_the_missing_module(self):
        for use in ("winreg.OpenKey()", "winreg.A.b()", "bool(winreg.FLAG)", "winreg.SIZE > 1"):
            with self.subTest(use), self.assertRaisesRegex(ImportError, "has no module winreg"):
                run(f"import winreg\n{use}")

    def test_a_fallback_still_runs_after_another_import_got_a_stand_in(self):
        for guard in (
            "try:\n{}\nexcept ImportError:\n    pass",
            "try:\n{}\nexcept (KeyError, ModuleNotFoundError) as error:\n    pass",
            "try:\n{}\nexcept KeyError:\n    raise\nexcept Exception:\n    pass",
            "try:\n{}\nexcept:\n    pass",
            "from contextlib import suppress\nwith suppress(ImportError):\n{}",
        ):
            for statement in ("import winreg", "load()"):
                with self.subTest(guard=guard, statement=statement):
                    body = indent(f"{statement}\nis_found = True", "    ")
                    names = run(f"import winreg\ndef load(): import winreg\n{guard.format(body)}")
                    self.assertNotIn("is_found", names)

    def test_a_handler_without_a_fallback_gets_a_stand_in(self):
        for source in (
            "try:\n    import winreg\nexcept ImportError as error:\n    raise OSError from error",
            "try:\n    import winreg\nexcept (KeyError, OSError):\n    pass",
            "try:\n    import winreg\nfinally:\n    pass",
            "try:\n    import absent\nexcept ImportError:\n    import winreg",
            "with memoryview(b''):\n    import winreg",
        ):
            with self.subTest(source):
                self.assertIsInstance(run(source)["winreg"], standins.StandIn)

    def test_other_modules_get_no_stand_in(self):
        self.assertRaises(ModuleNotFoundError, run, "import absent")


class InstalledTest(TestCase):
    """Has a folder of packages on the path."""

    def setUp(self):
        self.folder = Path(self.enterContext(TemporaryDirectory()))
        self.enterContext(patch.object(sys, "path", [str(self.folder), *sys.path]))
        self.enterContext(patch.dict(sys.modules))
        self.enterContext(patch.dict(causes.failed_imports))

    def install(self, package: str, sources: dict[str, str], *requirements: str) -> None:
        lines = [f"Name: {package}", *(f"Requires-Dist: {line}" for line in requirements)]
        metadata = {
            f"{package}-1.dist-info/METADATA": "\n".join(lines),
            f"{package}-1.dist-info/RECORD": "".join(f"{name},,\n" for name in sources),
        }
        for name, content in (sources | metadata).items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(dedent(content))
        invalidate_caches()

    def declarations(self) -> dict[str, Any]:
        return declarations(self.folder / "requirements.txt")

    def preload(self, module: str) -> Preloader:
        functions = list(vars(import_module(module)).values())
        preloader = Preloader(lambda path: path.endswith("/own.py"), self.declarations())
        with patch("gc.get_objects", return_value=functions):
            preloader.load_related()
            preloader.load_required()
        return preloader


class NativeTest(InstalledTest):
    def cause_of(self, source: str, library: str = "core.other-platform.so") -> str | None:
        self.install("fast_py", {"fast/__init__.py": source, f"fast/{library}": ""})
        with self.assertRaises(Exception) as raised:
            import_module("fast")
        return causes.at_build(raised.exception, self.declarations()["packages"])

    def test_each_kind_of_import_error_names_the_package(self):
        for source in (
            "import fast.core",
            "from . import core",
            "try:\n    import fast.core\nexcept ImportError:\n    raise OSError('broken')",
        ):
            with self.subTest(source):
                self.assertIn("fast_py needs native code (fast.core)", self.cause_of(source))

    def test_an_optional_native_part_is_not_blamed_for_another_import(self):
        source = "try:\n    import fast.core\nexcept ImportError:\n    pass\nimport absent"
        self.assertIsNone(self.cause_of(source))


class LateImportTest(InstalledTest):
    def test_only_requirements_without_a_fallback_are_bundled(self):
        source = """
            from importlib import import_module
            def a(): import required
            def b(): import extra
            def c(): import_module("named")
            def d(): import chosen
            def e():
                try: import speedup
                except ImportError: pass
        """
        requirements = ("required>=1", "named", "speedup", 'extra; extra == "x"')
        self.install("library", {"library.py": source}, *requirements, 'chosen; extra == "y"')
        modules = {"required", "extra", "named", "chosen", "speedup"}
        for module in modules:
            self.install(module, {f"{module}.py": ""})
        (self.folder / "requirements.txt").write_text("# A comment\nlibrary[y]==1\n")

        self.preload("library")
        self.assertEqual(modules & sys.modules.keys(), {"required", "named", "chosen"})

    def test_a_table_of_a_loaded_package_stays_a_file(self):
        source = "import data\ndef a(): import data.table, data.reader"
        self.install("library", {"library.py": source}, "data")
        sources = {"__init__.py": "", "table.py": "import sys", "reader.py": "import other"}
        self.install("data", {f"data/{name}": text for name, text in sources.items()})
        self.install("other", {"other.py": ""})

        self.preload("library")
        self.assertIn("data.reader", sys.modules)
        self.assertNotIn("data.table", sys.modules)

    def test_a_late_import_gets_stand_ins_unless_it_has_a_fallback(self):
        source = """
            def a(): import needed
            def b():
                try: import tested
                except ImportError: pass
        """
        self.install("own", {"own.py": source, "tested.py": "import winreg"})
        package = "import needed.part\nneeded.part.NAME\nimport winreg"
        self.install("needed", {"needed/__init__.py": package, "needed/part.py": "NAME = 1"})

        self.assertEqual(self.preload("own").warnings(), [])
        self.assertIn("needed", sys.modules)
        self.assertNotIn("tested", sys.modules)

    def test_a_late_native_import_warns_and_is_explained_at_the_event(self):
        self.install("own", {"own.py": "def a(): import outer"})
        self.install("outer", {"outer.py": "import fast.core"})
        self.install("fast_py", {"fast/__init__.py": "", "fast/core.other-platform.so": ""})

        [warning] = self.preload("own").warnings()
        self.assertIn("importing outer will fail: the package fast_py needs native code", warning)
        self.assertIn("fast_py needs native", causes.at_event(ModuleNotFoundError(name="outer")))
