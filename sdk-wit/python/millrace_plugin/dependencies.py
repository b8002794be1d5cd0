"""Reads what the project and the installed packages declare. Runs in the author's Python."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from importlib.metadata import PackageNotFoundError, packages_distributions, requires
from pathlib import Path
from typing import Any

REQUIREMENT = re.compile(r"\s*(\w[\w.-]*)\s*(?:\[([^\]]*)\])?")
EXTRA = re.compile(r"""\bextra\s*==\s*["']([^"']+)""")


def declarations(requirements_file: Path) -> dict[str, Any]:
    """Returns what the build's interpreter needs to know, in terms of top-level modules.

    `packages` maps each to the name that installs it, and `dependencies` to the modules that its
    package requires. `project` lists those that `requirements_file` requires.
    """
    providers = packages_distributions()
    lines = []
    if requirements_file.is_file():
        lines = requirements_file.read_text(errors="replace").splitlines()
    project_modules = modules_of(required_by(lines), providers)

    dependencies = {
        module: sorted(modules_of(required_by(packages), providers))
        for module, packages in providers.items()
    }
    return {
        "packages": {module: names[0] for module, names in providers.items() if len(names) == 1},
        "dependencies": dependencies,
        "project": sorted(project_modules),
    }


def required_by(requirements: Iterable[str]) -> set[str]:
    """Returns the packages that these requirements install, directly or not."""
    pending = list(requirements)
    visited: set[tuple[str, str]] = set()
    while pending:
        parsed = REQUIREMENT.match(pending.pop() or "")
        if parsed is None:
            continue

        package = normalized(parsed[1])
        for extra in {"", *map(normalized, (parsed[2] or "").split(","))}:
            if (package, extra) not in visited:
                visited.add((package, extra))
                pending += requirements_of(package, extra)
    return {package for package, _ in visited}


def requirements_of(package: str, extra: str) -> list[str]:
    """Returns what an extra adds to a package, or for `""` what the package always requires."""
    with suppress(PackageNotFoundError):
        return [line for line in requires(package) or () if extra_of(line) == extra]
    return []


def extra_of(requirement: str) -> str:
    marker = EXTRA.search(requirement)
    return normalized(marker[1]) if marker else ""


def modules_of(packages: set[str], providers: Mapping[str, list[str]]) -> set[str]:
    return {
        module
        for module, names in providers.items()
        if any(normalized(name or "") in packages for name in names)
    }


def normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name.strip()).lower()
