"""Loads a plugin during the build, before componentize-py snapshots the interpreter's memory."""

import gc
import json
import os
import sys
from contextlib import suppress
from importlib import import_module
from types import ModuleType
from typing import Any

from . import causes, entropy, files, folders, native, standins
from .component import component
from .exchange import DECLARATIONS_FILE, FAILURE_FILE, INPUTS_FILE, WARNINGS_FILE
from .guards import is_guarded
from .inputs import Recorder
from .preload import Preloader

COMPANIONS = {"zoneinfo": "tzdata.zoneinfo", "importlib.resources": "importlib.readers"}
"""Maps a module to a large dependency that is preloaded only if that module is in use."""


def load(module: str, name: str, build_folder: str) -> type:
    """Loads the plugin class `name` with its dependencies, and returns the WIT exports.

    Reads and writes the files of `exchange.py` in `build_folder`.
    """
    with open(f"{build_folder}/{DECLARATIONS_FILE}", encoding="utf-8") as file:
        declared = json.load(file)

    folders.install()
    recorder = Recorder()
    recorder.start()
    entropy.install()
    with native.reported_as_missing():
        source = import_plugin(module, declared, build_folder)
        exports = component(getattr(source, name))

        # componentize-py mounts the project as the first folder, `/0`.
        preloader = Preloader(
            lambda path: path.startswith("/0/") and "/site-packages/" not in path, declared
        )
        preloader.load_related()
        first_folders = package_folders()
        preloader.load_required()
    for loaded, needed in COMPANIONS.items():
        if loaded in sys.modules:
            import_module(needed)
    recorder.stop()

    embed_packages(first_folders)
    listed_files = dict.fromkeys(files.omitted, b"") | files.embedded
    recorder.save(f"{build_folder}/{INPUTS_FILE}", listed_files)
    with open(f"{build_folder}/{WARNINGS_FILE}", "w", encoding="utf-8") as file:
        file.writelines(f"warning: {line}\n" for line in preloader.warnings() + omissions())

    files.install()
    if preloader.imports_lacking_modules():
        standins.install()
    is_guarded.cache_clear()
    gc.collect()
    return exports


def import_plugin(module: str, declared: dict[str, Any], build_folder: str) -> ModuleType:
    """Imports the plugin's module. If the sandbox makes that fail, it writes down why."""
    try:
        with standins.installed():
            return import_module(module)
    except (Exception, SystemExit) as error:
        if cause := causes.at_build(error, declared["packages"]):
            with open(f"{build_folder}/{FAILURE_FILE}", "w", encoding="utf-8") as file:
                file.write(f"{causes.route(error)}:\n{cause}")
        raise


def embed_packages(first_folders: list[str]) -> None:
    """Embeds the loaded packages. Those that only a library may need get the space that is left."""
    all_folders = package_folders()
    time_zones = [folder for folder in all_folders if os.path.basename(folder) == "tzdata"]
    files.embed(first_folders + time_zones)
    files.embed([folder for folder in all_folders if folder not in first_folders])

    folders.index(all_folders)
    for folder in all_folders:
        causes.native_modules.update(native.modules_in(folder))


def omissions() -> list[str]:
    """Describes the files that did not fit, with a line for each package."""
    by_package: dict[str, list[str]] = {}
    for path in sorted(files.omitted):
        package, _, name = (files.unmounted(path) or path).partition("/")
        by_package.setdefault(package, []).append(name)

    limit = f"{files.BYTES_MAX >> 20} MiB"
    return [
        f"{package}: the component's {limit} of files have no room for the largest {len(names)}. "
        "If the plugin needs them, load them at module level, as by one call for each language "
        f"or table. They are: {', '.join(names)}"
        for package, names in by_package.items()
    ]


def package_folders() -> list[str]:
    """Returns the folders of loaded packages, except for the standard library and this SDK."""
    skipped = {*sys.stdlib_module_names, __package__, "wit_world"}
    paths = [
        vars(module).get("__path__", ())
        for name, module in sys.modules.items()
        if name.partition(".")[0] not in skipped and isinstance(module, ModuleType)
    ]

    found: set[str] = set()
    for path in paths:
        # A namespace package cannot compute its path if the import of its parent has failed.
        with suppress(KeyError):
            found.update(filter(os.path.isdir, path))
    return [folder for folder in found if os.path.dirname(folder) not in found]
