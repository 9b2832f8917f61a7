"""Refuses a project that uses a setting only as a condition, if the manifest has `false`. That string would count as true."""

import ast
import re
from collections.abc import Iterator

from wit_world.imports import store

from outboxd import SETTING_TYPE, places, traps

from . import archive

READ = re.compile(r"(?:\w+\.)?(setting|typed_setting|getenv|environ\.get|environ)[(\[]'([^']*)'(?:, [^(),]*)?[)\]]")


def check() -> None:
    for name in (name for name, value in store.get_all() if value == "false" and store.get(SETTING_TYPE + name) == "boolean"):
        found = [place for path in sorted(archive.project) if path.endswith(".py") for place in uses(name, path)]
        # One that is also compared or converted may just be tested for its presence.
        if found and all(found):
            problem = f'the setting "{name}" is the string "false", which counts as true'
            traps.refuse(f'{found[0]}: {problem}: write typed_setting("{name}")')


def uses(name: str, path: str) -> Iterator[str | None]:
    """Yields the place of each use that is a condition, and None for each other. A variable stands for the setting in it."""
    source = archive.read(path) or b""
    nodes = list(ast.walk(ast.parse(source))) if name.encode() in source else []
    parents = {child: node for node in nodes for child in ast.iter_child_nodes(node)}

    def is_condition(node: ast.AST) -> bool:
        match parent := parents[node]:
            case ast.BoolOp(op, values):
                return (isinstance(op, ast.And) and node is not values[-1]) or is_condition(parent)
            case ast.UnaryOp(ast.Not()) | ast.Call(ast.Name("bool")):
                return True
        return node is getattr(parent, "test", None)

    loaded = [node for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)]
    for node in (node for node in nodes if isinstance(node, ast.Call | ast.Subscript)):
        if (read := READ.fullmatch(ast.unparse(node))) and read[2] == name:
            match parents[node]:
                case ast.Assign([ast.Name(variable)]) | ast.AnnAssign(ast.Name(variable)):
                    used = [each for each in loaded if each.id == variable]
                case _:
                    used = [node]
            for each in used:
                yield f"{places.name_of(path)}:{each.lineno}" if read[1] != "typed_setting" and is_condition(each) else None
