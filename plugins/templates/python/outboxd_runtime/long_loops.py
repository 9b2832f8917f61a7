"""Tells the host where a `while` loop of the project runs for long, so that the error about `limits.cpu` has a line.

Nothing can interrupt the interpreter to ask. A loop is watched only until it is reported, which bounds the cost.
"""

import dis
from sys import monitoring
from types import CodeType

from wit_world.imports import logging as host

from outboxd import placeholders
from outboxd.discards import Site

from . import modules

ITERATIONS_MAX = 200
# An ID that debuggers, coverage tools and profilers don't use.
TOOL = 4

# This call's iterations, by the code's ID and the loop's start.
counts: dict[tuple[int, int], int] = {}


def is_while(code: CodeType, source: int, target: int) -> bool:
    """A `for` loop and an `await` jump back too."""
    bytecode = code.co_code
    while bytecode[target] == dis.EXTENDED_ARG:
        target += 2
    return dis.opname[bytecode[source]] == "JUMP_BACKWARD" and dis.opname[bytecode[target]] != "FOR_ITER"


def watch(code: CodeType) -> None:
    """Watches a module's code, and the functions in it."""
    jumps = (each for each in dis.get_instructions(code) if each.opname == "JUMP_BACKWARD")
    if dis.opmap["JUMP_BACKWARD"] in code.co_code and any(is_while(code, each.offset, each.argval) for each in jumps):
        monitoring.set_local_events(TOOL, code, monitoring.events.JUMP)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            watch(constant)


def on_jump(code: CodeType, source: int, target: int) -> object:
    key = id(code), target
    count = counts.get(key, 0) + 1
    if count == 1 and not is_while(code, source, target):
        return monitoring.DISABLE
    counts[key] = count
    if count < ITERATIONS_MAX:
        return None
    # The top level has no host.
    if placeholders.is_in_call:
        host.log(host.Level.DEBUG, "outboxd:place", Site(code, target).place())
    return monitoring.DISABLE


def restart() -> None:
    if max(counts.values()) >= ITERATIONS_MAX:
        monitoring.restart_events()
    counts.clear()


def install() -> None:
    monitoring.use_tool_id(TOOL, "outboxd")
    monitoring.register_callback(TOOL, monitoring.events.JUMP, on_jump)
    modules.project_watchers.append(watch)
