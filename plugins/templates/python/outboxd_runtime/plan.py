"""What `outboxd_build` tells the interpreter that it snapshots. Both import this file."""

from typing import TypedDict

# componentize-py mounts the folders of its Python path under their position.
PROJECT = "/0"
PACKAGES = "/1"
WORK = "/2"
SDK = "/3"
STANDARD_LIBRARY = "/python"

# Packages that are of no use without their native code, and what to do instead.
ESSENTIAL = {"pydantic_core": "Pydantic 2 requires it: add `pydantic<2` to requirements.txt and install again"}


class Import(TypedDict):
    """An import statement of the project."""

    module: str
    names: list[str]
    is_optional: bool


class Plan(TypedDict):
    # Sizes of the files of installed packages, by path.
    packages: dict[str, int]
    # Names of the extension modules that were left out.
    native: list[str]
    # Contents of the project's own files, by path. None in a development build, which appends them to the component.
    project: dict[str, bytes] | None
    # What a development build imports in place of the project.
    imports: list[Import]
