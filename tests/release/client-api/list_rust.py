"""Prints the public API of the Rust library: what `lib.rs` exports, and its members.

The JSON output of rustdoc is unstable, and needs all dependencies compiled. So this reads the
output of rustfmt, with lines so wide that each declaration has one. Auto traits are not listed.
"""

import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

# The attributes, the first line and the indented body of a top-level item.
ITEM = re.compile(r"^((?:#\[.*\n)*)((?:pub|impl)\b.*)\n((?: .*\n)*)", re.MULTILINE)


def formatted(file: Path) -> str:
    command = ["rustfmt", "--edition", "2024", "--config", "max_width=10000"]
    text = subprocess.check_output(command, input=file.read_text(), text=True)
    text = re.sub(r"^ *(//.*)?\n", "", text, flags=re.MULTILINE)
    # A `where` clause always has lines of its own.
    return re.sub(r"\n *where\n[^{]*\{", lambda it: " " + " ".join(it[0].split()), text)


def signature(line: str) -> str:
    """Without what may change freely: the names of parameters, `mut` and an added `const`."""
    line = re.sub(r"(?<=[( ])(mut )?[a-z_]\w*: |(?<=\()mut |const (?=fn)", "", line)
    return line.partition(" {")[0].rstrip(";,")


def type_facts(attributes: str, header: str, members: list[str]) -> Iterator[str]:
    yield re.sub(r"\((?!pub ).*", "", header).rstrip(" {;")
    for traits in re.findall(r"#\[derive\((.*)\)\]", attributes):
        yield from (f"impl {it.split('::')[-1]}" for it in traits.split(", "))
    members = [it.rstrip(",") for it in members if not it.startswith(("#", "}"))]
    public = [it for it in members if it.startswith("pub ") or not header.startswith("pub struct")]
    yield from public
    # Programs may match or construct such a type, and then name all its members.
    if members and public == members and "non_exhaustive" not in attributes:
        yield "is exhaustive"
        yield from (f"requires {it}" for it in members)


def item_facts(attributes: str, header: str, body: str) -> Iterator[tuple[str, str]]:
    members = re.findall(r"^    (\S.*)", body, re.MULTILINE)
    if found := re.match(r"pub (?:struct|enum|trait) (\w+)", header):
        yield from ((found[1], it) for it in type_facts(attributes, header, members))
    elif found := re.match(r"pub (?:\w+ )+(\w+)[<(: ]", header.partition(" = ")[0] + " "):
        yield found[1], signature(header) if " fn " in header else header.rstrip(";")
    elif found := re.match(r"(impl.*) for (\w+)", header):
        trait = re.sub(r"\w+::(?=\w+$)", "", found[1])
        yield from ((found[2], it) for it in [trait, *(it for it in members if it[:5] == "type ")])
    elif found := re.match(r"impl(?:<.*>)? (\w+)", header):
        yield from ((found[1], signature(it)) for it in members if it.startswith("pub "))


def main() -> None:
    library = Path(sys.argv[1])
    for feature in tomllib.loads((library / "Cargo.toml").read_text())["features"]:
        print(f"{feature}: feature")
    uses = re.findall(r"^pub use (.*);", formatted(library / "src/lib.rs"), re.MULTILINE)
    exported = {name for use in uses for name in re.findall(r"(\w+)(?:[,}]|$)", use)}
    print(*(f"{name}: exported" for name in exported), sep="\n")
    code = "".join(formatted(file) for file in library.glob("src/**/*.rs"))
    private = set(re.findall(r"^(?:pub\(\w+\) )?(?:struct|enum) (\w+)", code, re.MULTILINE))
    for item in ITEM.findall(code):
        for name, fact in item_facts(*item):
            is_internal = fact.startswith("impl") and private & set(re.findall(r"\w+", fact))
            if name in exported and not is_internal:
                print(f"{name}: {fact}")


if __name__ == "__main__":
    main()
