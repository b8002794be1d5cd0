"""The SDK's example, with checks of the runtime. The result of a check is a rejection."""

import os
import random
import ssl
import uuid
from datetime import datetime
from importlib import import_module, resources
from pathlib import Path
from pkgutil import get_data, iter_modules
from random import randrange

import document_property
import rules
from country import Country
from millrace_plugin import Reject, document, splice


def zone():
    from zoneinfo import ZoneInfo

    return datetime(2026, 7, 1, tzinfo=ZoneInfo("Europe/Paris")).isoformat()


def late():
    from email import message_from_string
    from fractions import Fraction

    return message_from_string("Subject: hi\n\n")["subject"], str(Fraction(2, 4))


def seeded():
    random.seed(1)
    return random.random() == random.Random(1).random()


def fallback():
    try:
        import ssl
    except ImportError:
        return "no ssl"
    return ssl


def unused():
    import bz2  # noqa: F401
    import lzma  # noqa: F401

    return "tolerated"


def listing():
    folder = Path(rules.__file__).parent
    return (
        os.listdir(folder),
        [path.name for path in folder.glob("*.json") if path.is_file()],
        [module.name for module in iter_modules(rules.__path__)],
        [len(names) for _, _, names in os.walk(folder)],
    )


def failure(action):
    try:
        return action()
    except ImportError as error:
        return str(error)


def compare_splicing():
    """Checks that the extension module edits documents as its counterpart for tests does."""
    extension = document.splice
    results = [document_property.check(seed) for seed in range(200)]

    document.splice = splice
    for seed, texts in enumerate(results):
        assert document_property.check(seed) == texts, seed
    document.splice = extension


# The build runs this in the sandbox's interpreter, which needs no compilation by the broker.
compare_splicing()

CHECKS = {
    "strptime": lambda: datetime.strptime("3 March 2026", "%d %B %Y").date(),
    "codecs": lambda: b"\x80".decode("cp1252") + b"\xd6\xd0".decode("gbk"),
    "idna": lambda: "é".encode("idna").decode(),
    "zone": zone,
    "late": late,
    "by name": lambda: import_module("rules.extra").NAME,
    "resources": lambda: (resources.files(rules) / "table.json").read_text().strip(),
    "pkgutil": lambda: get_data("rules", "table.json").decode().strip(),
    "beside a package": lambda: Path(__file__).with_name("cases.json").exists(),
    "random": lambda: (random.random(), randrange(1000), str(uuid.uuid4())),
    "seeded": seeded,
    "fallback": fallback,
    "unused": unused,
    "used": lambda: failure(ssl.create_default_context),
    "listing": listing,
}


class Runtime(Country):
    def route(self, event):
        if check := event.object().get("check"):
            raise Reject("result", CHECKS[check]())
        return super().route(event)
