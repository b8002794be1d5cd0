"""Loads a plugin during the build, before componentize-py snapshots the interpreter's memory."""

import gc
import os
import sys
from importlib import import_module
from types import ModuleType

from . import entropy, files
from .component import component
from .inputs import Recorder
from .preload import preload

COMPANIONS = {"zoneinfo": "tzdata.zoneinfo", "importlib.resources": "importlib.readers"}
"""Maps a module to a large dependency that is preloaded only if that module is in use."""


def load(module: str, name: str, inputs_path: str) -> type:
    """Loads the plugin class `name` with its dependencies, and returns the WIT exports.

    Writes a list of the files that went in to `inputs_path`.
    """
    recorder = Recorder()
    recorder.start()
    entropy.install()
    source = import_module(module)
    exports = component(getattr(source, name))

    # componentize-py mounts the project as the first folder, `/0`.
    preload(lambda path: path.startswith("/0/") and "/site-packages/" not in path)
    for loaded, needed in COMPANIONS.items():
        if loaded in sys.modules:
            import_module(needed)
    recorder.stop()

    files.embed(package_folders())
    recorder.save(inputs_path, files.embedded)
    files.install()
    gc.collect()
    return exports


def package_folders() -> list[str]:
    """Returns the folders of loaded packages, except for the standard library and this SDK."""
    skipped = {*sys.stdlib_module_names, __package__, "wit_world"}
    paths = [
        vars(module).get("__path__", ())
        for name, module in sys.modules.items()
        if name.partition(".")[0] not in skipped and isinstance(module, ModuleType)
    ]
    folders = {folder for path in paths for folder in path if os.path.isdir(folder)}
    return [folder for folder in folders if os.path.dirname(folder) not in folders]
