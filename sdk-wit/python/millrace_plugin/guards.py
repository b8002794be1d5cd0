"""Tells from bytecode whether a program has a fallback for a failed import.

Such a program must see the failure, or it would take a path that the sandbox cannot run.
"""

import builtins
import dis
import re
from collections.abc import Sequence
from functools import cache
from types import CodeType

ENDS = ("RAISE_VARARGS", "RERAISE", "RETURN_VALUE", "RETURN_CONST")
UNCONDITIONAL_JUMPS = ("JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT")

SUPPRESSOR = re.compile(r"suppress|import|optional|ignore|exception", re.IGNORECASE)
"""A name which suggests that a `with` discards errors, as in `suppress(ImportError)`."""


@cache
def is_guarded(code: CodeType, offset: int) -> bool:
    """Whether `code` may continue after an `ImportError` in the instruction at `offset`.

    `finally`, and an `except` that always raises, do not count.
    """
    if not code.co_exceptiontable:
        return False

    bytecode = dis.Bytecode(code)
    entries = vars(bytecode)["exception_entries"]
    instructions = list(bytecode)

    # The entry that covers a handler leads to the next outer one.
    while handlers := [entry.target for entry in entries if entry.start <= offset < entry.end]:
        offset = handlers[0]
        if may_recover(code, instructions, offset):
            return True
    return False


def may_recover(code: CodeType, instructions: Sequence[dis.Instruction], handler: int) -> bool:
    """Whether some path through the handler at this offset discards the exception."""
    positions = {op.offset: position for position, op in enumerate(instructions)}
    start = positions[handler]
    # Other handlers are the compiler's own, and only clean up.
    if instructions[start].opname != "PUSH_EXC_INFO":
        return False
    if instructions[start + 1].opname == "WITH_EXCEPT_START":
        return any(map(SUPPRESSOR.search, code.co_names + code.co_varnames + code.co_freevars))

    pending = [start]
    visited = set()
    while pending:
        position = pending.pop()
        op = instructions[position]
        if op.opname == "POP_EXCEPT":
            return True
        if position in visited or op.opname in ENDS:
            continue

        visited.add(position)
        if op.opcode in dis.hasjrel:
            pending.append(positions[op.argval])
        if op.opname not in UNCONDITIONAL_JUMPS and not is_other_clause(instructions, position):
            pending.append(position + 1)
    return False


def is_other_clause(instructions: Sequence[dis.Instruction], position: int) -> bool:
    """Whether an `except` for built-in errors other than `ImportError` branches at `position`."""
    if instructions[position - 1].opname != "CHECK_EXC_MATCH":
        return False

    last = instructions[position - 2]
    loads = [last]
    if last.opname == "BUILD_TUPLE":
        loads = list(instructions[position - 2 - last.argval : position - 2])

    for load in loads:
        is_name = load.opname in ("LOAD_GLOBAL", "LOAD_NAME")
        caught = vars(builtins).get(load.argval) if is_name else None
        if not isinstance(caught, type) or issubclass(ModuleNotFoundError, caught):
            return False
    return True
