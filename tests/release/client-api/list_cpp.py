"""Prints the public API of the C++ library, from the syntax tree that clang has of its headers."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Node = dict[str, Any]

FUNCTIONS = ("FunctionDecl", "CXXMethodDecl", "CXXConstructorDecl", "CXXConversionDecl")
TYPED = ("FieldDecl", "VarDecl", "TypeAliasDecl", "TypedefDecl")


def children(node: Node, kind: str) -> list[Node]:
    return [child for child in node.get("inner", []) if child.get("kind") == kind]


def type_of(node: Node) -> str:
    # Whether clang qualifies a name depends on its version.
    return str(node["type"]["qualType"]).replace("millrace::", "")


def function_facts(name: str, function: Node) -> Iterator[str]:
    """A fact for each way to call it, so that an optional parameter may be added."""
    if function.get("explicitlyDeleted"):
        return

    result, _, rest = type_of(function).partition("(")
    qualifiers = rest.rpartition(")")[2].split()
    if function.get("explicitlyDefaulted"):
        # clang infers `noexcept` only if the headers happen to call the function.
        qualifiers.clear()
    if function.get("storageClass") == "static":
        qualifiers.append("static")

    parameters = children(function, "ParmVarDecl")
    required_count = sum("init" not in parameter for parameter in parameters)
    for count in range(required_count, len(parameters) + 1):
        call = f"{name}: ({', '.join(map(type_of, parameters[:count]))})"
        yield f"{call} returns {result.strip()}"
        yield from (f"{call} is {qualifier}" for qualifier in qualifiers)


def class_facts(name: str, record: Node) -> Iterator[str]:
    yield f"{name}: class"
    for base in record.get("bases", []):
        if base["access"] == "public":
            yield f"{name}: inherits {type_of(base)}"

    # A program can initialize an aggregate by position, so new fields must come last.
    if record["definitionData"].get("isAggregate"):
        for position, field in enumerate(children(record, "FieldDecl")):
            yield f"{name}::{field['name']}: field {position}"

    is_public = record["tagUsed"] == "struct"
    for member in record.get("inner", []):
        if member["kind"] == "AccessSpecDecl":
            is_public = member["access"] == "public"
        elif is_public:
            yield from facts(f"{name}::", member)


def facts(scope: str, node: Node) -> Iterator[str]:
    if node.get("isImplicit") or node.get("name") in (None, "detail"):
        return

    name = scope + node["name"]
    kind = node["kind"]
    if kind == "NamespaceDecl":
        for child in node.get("inner", []):
            yield from facts(f"{name}::", child)
    elif kind == "CXXRecordDecl" and node.get("completeDefinition"):
        yield from class_facts(name, node)
    elif kind == "FunctionTemplateDecl":
        # Its instantiations follow the declaration.
        declaration = next(child for child in node["inner"] if child["kind"] in FUNCTIONS)
        yield from function_facts(name, declaration)
    elif kind in FUNCTIONS:
        yield from function_facts(name, node)
    elif kind in TYPED:
        yield f"{name}: {type_of(node)}"
    elif kind == "EnumDecl":
        yield from (f"{name}: has {value['name']}" for value in children(node, "EnumConstantDecl"))
    elif kind == "UsingDecl":
        base = node["name"].split("::")[-2]
        yield f"{scope.removesuffix('::')}: uses members of {base}"


def main() -> None:
    include = Path(sys.argv[1], "include")
    headers = sorted(header.relative_to(include) for header in include.rglob("*.hpp"))
    print(*(f"{header}: header" for header in headers), sep="\n")

    command = ["clang", "-x", "c++", "-std=c++17", "-fsyntax-only", f"-I{include}", "-"]
    command += ["-Xclang", "-ast-dump=json", "-Xclang", "-ast-dump-filter=millrace"]
    source = "".join(f"#include <{header}>\n" for header in headers)
    dump = subprocess.check_output(command, input=source, text=True)

    # The dump has one document for each block of the namespace.
    while dump := dump.lstrip():
        namespace, end = json.JSONDecoder().raw_decode(dump)
        print(*facts("", namespace), sep="\n")
        dump = dump[end:]


if __name__ == "__main__":
    main()
