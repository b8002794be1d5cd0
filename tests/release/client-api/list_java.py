"""Prints the public API of the Java library, as `javap` shows it."""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

GSON = "/usr/share/java/gson.jar"
CLASS = re.compile(r"^(public .*?)(millrace\.[\w$.]+)(.*) \{\n((?:  .*\n)*)\}", re.MULTILINE)


def class_facts(modifiers: str, name: str, parents: str, members: str) -> Iterator[str]:
    yield f"{name}: {modifiers.split()[-1]}"
    if "final" not in modifiers:
        yield f"{name}: can be extended"
    if "abstract" not in modifiers:
        yield f"{name}: is not abstract"
    for parent in re.split(r" extends | implements |,(?! )", parents):
        if parent:
            yield f"{name}: inherits {parent}"
    for line in members.splitlines():
        member = re.sub(r"\b(abstract|default|final|synchronized|volatile) ", "", line.strip(" ;"))
        yield f"{name}: {member}"
        if " abstract " in line:
            yield f"{name}: requires {member}"


def main() -> None:
    sources = Path(sys.argv[1], "src/main/java").rglob("*.java")
    with tempfile.TemporaryDirectory() as folder:
        options = ["-J-XX:TieredStopAtLevel=1", "-encoding", "UTF-8", "-cp", GSON, "-d", folder]
        subprocess.run(["javac", *options, *sources], check=True)
        classes = Path(folder).rglob("*.class")
        listing = subprocess.check_output(["javap", "-protected", *classes], text=True)
    public = {match[1]: match for match in CLASS.findall(listing)}
    for name, match in public.items():
        if name.partition("$")[0] in public:
            print(*class_facts(*match), sep="\n")


if __name__ == "__main__":
    main()
