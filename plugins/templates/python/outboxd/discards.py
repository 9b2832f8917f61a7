"""Tells from the bytecode whether a `retry` or `cancel` was discarded, rather than caught or kept and not needed."""

import dis
import functools
from types import CodeType, FrameType
from typing import NamedTuple

from . import places

AWAITING = {"GET_AWAITABLE", "PUSH_NULL", "LOAD_CONST", "LOAD_COMMON_CONSTANT"}
AWAITING |= {"SEND", "YIELD_VALUE", "RESUME", "JUMP_BACKWARD_NO_INTERRUPT", "END_SEND"}


class Site(NamedTuple):
    """An instruction in the project's code."""

    code: CodeType
    offset: int

    def place(self) -> str:
        line = next(line for start, end, line in self.code.co_lines() if start <= self.offset < end)
        return f"{places.name_of(self.code.co_filename)}:{line}"


# This call's failures that were freed without being raised: their text, where they were created, and where they were freed.
freed: list[tuple[str, Site, Site | None]] = []


def site_of(frame: FrameType | None) -> Site | None:
    return Site(frame.f_code, frame.f_lasti) if frame and places.is_own(frame.f_code.co_filename) else None


@functools.cache
def instructions(code: CodeType) -> list[dis.Instruction]:
    return [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]


@functools.cache
def ignores_result(call: Site) -> bool:
    """Returns whether a call's result, awaited or not, is dropped, or stored in a variable that nothing reads."""
    code = instructions(call.code)
    after = next((each for each in code if each.offset > call.offset and each.opname not in AWAITING), None)
    if after and after.opname == "STORE_FAST":
        read = (each.argval for each in code if "LOAD_FAST" in each.opname)
        return not any(after.argval in (names if isinstance(names, tuple) else [names]) for names in read)
    is_yield = next(each for each in code if each.offset > call.offset).opname == "YIELD_VALUE"
    return after is not None and after.opname == "POP_TOP" and not is_yield


@functools.cache
def ends_statement(site: Site) -> bool:
    """Returns whether an instruction drops the value of an expression statement. `and`, `match` and `break` drop values too."""
    *_, before, last = ["", "", *(each.opname for each in instructions(site.code) if each.offset <= site.offset)]
    # POP_ITER or END_FOR ends a comprehension.
    return last == "POP_TOP" and (before.startswith("CALL") or before in AWAITING or before in ("POP_ITER", "END_FOR"))
