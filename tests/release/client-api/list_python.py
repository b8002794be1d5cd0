"""Prints the public API of the Python library: the names in `__all__`, and their members.

It reads syntax trees, which need no installed dependencies and print alike in all versions.
"""

import ast
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

Function = ast.FunctionDef | ast.AsyncFunctionDef
# Only the library calls these.
INTERNAL = ("Worker.__init__: ",)


def is_public(name: str) -> bool:
    return not name.startswith("_") or name.endswith("__") and name not in ("__repr__", "__str__")


def alternatives(annotation: ast.expr | None) -> list[str]:
    """The members of a union, each of which is a fact, so that an input may accept more."""
    match annotation:
        case ast.Constant(str(quoted)):
            return alternatives(ast.parse(quoted, mode="eval").body)
        case ast.BinOp(left, ast.BitOr(), right):
            return alternatives(left) + alternatives(right)
    return [ast.unparse(annotation) if annotation else "Any"]


def union(annotation: ast.expr | None) -> str:
    return " | ".join(sorted(alternatives(annotation)))


def function_facts(function: Function) -> Iterator[str]:
    args = function.args
    positional = [it for it in args.posonlyargs + args.args if it.arg != "self"]
    defaults = [None] * (len(positional) - len(args.defaults)) + args.defaults + args.kw_defaults
    yield "async def" if isinstance(function, ast.AsyncFunctionDef) else "def"
    yield f"returns {union(function.returns)}"
    yield from (f"@{ast.unparse(it)}" for it in function.decorator_list)
    yield from (f"position {at} is {it.arg}" for at, it in enumerate(positional))
    yield from (f"keyword {it.arg}" for it in args.args + args.kwonlyargs if it.arg != "self")
    for arg, default in zip(positional + args.kwonlyargs, defaults, strict=True):
        yield from (f"{arg.arg} accepts {it}" for it in alternatives(arg.annotation))
        yield f"{arg.arg} defaults to {ast.unparse(default)}" if default else f"requires {arg.arg}"
    for label, rest in ((f"* from {len(positional)}", args.vararg), ("**", args.kwarg)):
        if rest:
            yield from (f"{label} accepts {it}" for it in alternatives(rest.annotation))


def class_facts(name: str, node: ast.ClassDef, known: Mapping[str, ast.stmt]) -> Iterator[str]:
    """Includes inherited members, so that a member may move to a base class."""
    for base in map(ast.unparse, node.bases):
        if is_public(base):
            yield f"{name}: inherits {base}"
        if isinstance(parent := known.get(base), ast.ClassDef):
            inherited = class_facts(name, parent, known)
            own = {it.name for it in node.body if isinstance(it, Function)}
            yield from (it for it in inherited if it.split(":")[0].split(".")[-1] not in own)
    yield from (f"{name}: {ast.unparse(it)}" for it in node.keywords + node.decorator_list)
    is_input = "TypedDict" in map(ast.unparse, node.bases)
    for member in node.body:
        if is_input and isinstance(member, ast.AnnAssign):
            key = f"{name}.{ast.unparse(member.target)}"
            yield from (f"{key}: accepts {it}" for it in alternatives(member.annotation))
        else:
            yield from (f"{name}.{it}" for it in member_facts(member))


def member_facts(node: ast.stmt) -> Iterator[str]:
    match node:
        case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) if is_public(name):
            yield from (f"{name}: {fact}" for fact in function_facts(node))
            for inner in ast.walk(node):
                match inner:
                    case ast.Attribute(ast.Name("self"), field, ast.Store()) if is_public(field):
                        yield f"{field}: attribute"
                    case ast.AnnAssign(ast.Attribute(_, field), annotation) if is_public(field):
                        yield f"{field}: has type {union(annotation)}"
        case ast.AnnAssign(ast.Name(name), annotation) if is_public(name):
            yield f"{name}: attribute"
            yield f"{name}: has type {union(annotation)}"
        case ast.Assign([ast.Name(name)]) if is_public(name):
            yield f"{name}: attribute"


def main() -> None:
    package = Path(sys.argv[1], "src/millrace")
    index = ast.parse((package / "__init__.py").read_text()).body
    exported = next(
        ast.literal_eval(it.value)
        for it in index
        if isinstance(it, ast.Assign) and ast.unparse(it.targets[0]) == "__all__"
    )
    for source in (it for it in index if isinstance(it, ast.ImportFrom)):
        module = ast.parse((package / f"{source.module}.py").read_text()).body
        known = {it.name: it for it in module if isinstance(it, ast.ClassDef | Function)}
        for alias in source.names:
            if (name := alias.asname or alias.name) not in exported:
                continue
            print(f"{name}: exported")
            match known.get(alias.name):
                case ast.ClassDef() as node:
                    facts = class_facts(name, node, known)
                    print(*(it for it in facts if not it.startswith(INTERNAL)), sep="\n")
                case ast.FunctionDef() | ast.AsyncFunctionDef() as node:
                    print(*(f"{name}: {it}" for it in function_facts(node)), sep="\n")


if __name__ == "__main__":
    main()
