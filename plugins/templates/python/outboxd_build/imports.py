"""Finds the packages that app.py imports at its top level, directly or through the project's other modules."""

import ast
import contextlib
import sys
import warnings
from collections.abc import Iterator

from outboxd_runtime.plan import PROJECT, Import


def of_project(sources: dict[str, bytes]) -> list[Import]:
    paths = {
        path.removeprefix(f"{PROJECT}/").removesuffix(".py").removesuffix("/__init__").replace("/", "."): path for path in sources
    }
    own = {module.partition(".")[0] for module in paths} - set(sys.stdlib_module_names)
    found: list[Import] = []
    seen: set[str] = set()

    def visit(module: str, is_optional: bool) -> None:
        if not module or module in seen:
            return
        seen.add(module)
        parent = module.rpartition(".")[0]
        visit(parent, is_optional)
        if module not in paths:
            return
        package = module if paths[module].endswith("/__init__.py") else parent
        for statement in statements(parse(sources[paths[module]]), package, is_optional):
            if statement["module"].partition(".")[0] in own:
                for name in [statement["module"], *(f"{statement['module']}.{name}" for name in statement["names"])]:
                    visit(name, statement["is_optional"])
            else:
                found.append(statement)

    visit("app", False)
    return found


def parse(source: bytes) -> ast.AST:
    # The plugin's own interpreter reports syntax errors.
    with warnings.catch_warnings(action="ignore"), contextlib.suppress(SyntaxError, ValueError):
        return ast.parse(source)
    return ast.Module([], [])


def statements(node: ast.AST, package: str, is_optional: bool) -> Iterator[Import]:
    # A full build does not run a `lazy import` either.
    if getattr(node, "is_lazy", False):
        return
    if isinstance(node, ast.Import):
        yield from (Import(module=alias.name, names=[], is_optional=is_optional) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        base = package.rsplit(".", node.level - 1)[0] if node.level else ""
        module = ".".join(filter(None, [base, node.module]))
        yield Import(module=module, names=[alias.name for alias in node.names], is_optional=is_optional)
    elif not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.expr):
        is_typing = isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING")
        for child in node.orelse if isinstance(node, ast.If) and is_typing else ast.iter_child_nodes(node):
            yield from statements(child, package, is_optional or isinstance(node, ast.Try | ast.If))
