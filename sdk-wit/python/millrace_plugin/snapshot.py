"""Loads a plugin inside its component during the build. The memory is then saved as it is."""

import gc
import os
import sys
from importlib import import_module
from types import ModuleType

from . import entropy, files
from .component import component
from .preload import preload

COMPANIONS = {"zoneinfo": "tzdata.zoneinfo", "importlib.resources": "importlib.readers"}
"""Large modules that are loaded only for the module that needs them."""


def load(module: str, name: str) -> type:
    """The exports of the plugin with this class name, with all that it needs in memory."""
    entropy.install()
    source = import_module(module)
    exports = component(getattr(source, name))
    # componentize-py mounts the project first.
    preload(lambda path: path.startswith("/0/") and "/site-packages/" not in path)
    for loaded, needed in COMPANIONS.items():
        if loaded in sys.modules:
            import_module(needed)
    files.keep(packages())
    files.install()
    gc.collect()
    return exports


def packages() -> list[str]:
    """The folders of the loaded packages, except for the standard library and this SDK."""
    skipped = {*sys.stdlib_module_names, __package__, "wit_world"}
    modules = [one for name, one in sys.modules.items() if name.partition(".")[0] not in skipped]
    paths = [vars(one).get("__path__", ()) for one in modules if isinstance(one, ModuleType)]
    folders = {folder for path in paths for folder in path if os.path.isdir(folder)}
    return [folder for folder in folders if os.path.dirname(folder) not in folders]
