"""Makes a component of a plugin: python3 -m millrace_plugin [MODULE] [COMPONENT]"""

import json
import shutil
import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from .dependencies import declarations
from .digest import custom_section, source_digest
from .exchange import DECLARATIONS_FILE, FAILURE_FILE, WARNINGS_FILE
from .instance import METHODS, has_timers, kind_of
from .plugin import Migrating, Plugin

SDK = Path(__file__).resolve().parents[1]
WIT = SDK.parent / "wit"

EXTENSION = "_millrace_splice.cpython-314-wasm32-wasi.so"
"""The name of `splice.wasm` in the build folder. componentize-py links each file with this suffix,
and would find one in the SDK by several paths."""

APP = """\
import os
import sys

# Cached bytecode can be older than its source, and would then not match the source digest.
sys.dont_write_bytecode = True
sys.pycache_prefix = "/no-cache"

from millrace_plugin.snapshot import load

WitWorld = load({module!r}, {name!r}, os.path.dirname(__file__))
"""

WORLD = """\
package millrace:python;
world plugin {
  include millrace:plugin/%s@0.1.0;
  import wasi:random/insecure@0.2.0;
}
package wasi:random@0.2.0 {
  interface insecure {
    get-insecure-random-bytes: func(len: u64) -> list<u8>;
    get-insecure-random-u64: func() -> u64;
  }
}
"""
"""A world of the contract, with the random numbers that `component.py` imports."""

COMPONENTIZE = "import sys, componentize_py; sys.exit(componentize_py.script())"


def plugin_in(module: str) -> type[Plugin]:
    """The one plugin that a module defines."""
    members = vars(import_module(module)).values()
    classes = [one for one in members if isinstance(one, type) and issubclass(one, Plugin)]
    found = [one for one in classes if one.__module__ == module]
    if len(found) != 1:
        kinds = ", ".join(kind.__name__ for kind in METHODS)
        sys.exit(f"{module} defines {len(found)} classes derived from {kinds}: make it one")
    if not hasattr(found[0], "description"):
        sys.exit(f"{found[0].__name__} needs a description = Description(name, version, summary)")
    return found[0]


def explained(output: str) -> str:
    """The cause of a failed build, without the backtrace of the interpreter."""
    start = max(output.find("AssertionError: "), 0)
    cause = output[start:].removeprefix("AssertionError: ").partition("\nCaused by:")[0].strip()
    return cause.partition("\nStack backtrace:")[0]


def write_wit(wit: Path, plugin: type[Plugin]) -> None:
    """Writes the plugin's world and the contract into the new folder `wit`."""
    shutil.copytree(WIT, wit / "deps/plugin")
    kind = Migrating if issubclass(plugin, Migrating) else kind_of(plugin)
    (wit / "world.wit").write_text(WORLD % kind.__name__.lower())

    # A component imports all of its world, and an older broker refuses even unused imports.
    contract_file = wit / "deps/plugin/plugin.wit"
    contract = contract_file.read_bytes()
    if not has_timers(plugin):
        contract = contract.replace(b"import timers;", b"")
    if not plugin.uses_lookups:
        contract = contract.replace(b"import lookups;", b"")
    contract_file.write_bytes(contract)


def main(module: str = "plugin", target: str = "plugin.wasm") -> None:
    if not (find_spec("componentize_py") and find_spec("tzdata")):
        sys.exit("a build tool is missing:\n  pip install componentize-py==0.25.1 tzdata")
    plugin = plugin_in(module.removesuffix(".py"))
    with TemporaryDirectory() as folder:
        app = APP.format(module=plugin.__module__, name=plugin.__name__)
        Path(folder, "millrace_app.py").write_text(app)
        shutil.copyfile(Path(__file__).with_name("splice.wasm"), Path(folder, EXTENSION))
        declared = declarations(Path("requirements.txt"))
        Path(folder, DECLARATIONS_FILE).write_text(json.dumps(declared))
        wit = Path(folder, "wit")
        write_wit(wit, plugin)
        paths = ["-p", ".", "-p", str(SDK), "-p", folder]
        command = ["-q", "-d", str(wit), "-w", "plugin", "componentize", "millrace_app"]
        line = [sys.executable, "-c", COMPONENTIZE, *command, *paths, "-o", target]
        built = subprocess.run(line, stderr=subprocess.PIPE, text=True)
        if built.returncode != 0:
            failure = Path(folder, FAILURE_FILE)
            sys.exit(failure.read_text("utf-8") if failure.exists() else explained(built.stderr))
        sys.stderr.write(Path(folder, WARNINGS_FILE).read_text("utf-8"))

        section = custom_section(source_digest(Path(folder)))
        with open(target, "ab") as component:
            component.write(section)


if __name__ == "__main__":
    main(*sys.argv[1:3])
