"""Headers that are found by name in any case, as those of HTTP clients are."""

from typing import Any


class ResponseHeaders(dict[str, str]):
    """Its keys are in lower case."""

    def __missing__(self, name: str) -> str:
        if name == name.lower():
            raise KeyError(name)
        return self[name.lower()]

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or super().__contains__(str(name).lower())

    def get(self, name: str, default: Any = None, /) -> Any:
        return self[name] if name in self else default


class MessageHeaders(list[tuple[str, str]]):
    """Pairs of a name and a value."""

    def _by_name(self) -> ResponseHeaders:
        return ResponseHeaders((name.lower(), value) for name, value in self)

    def __getitem__(self, key: Any) -> Any:
        return self._by_name()[key] if isinstance(key, str) else super().__getitem__(key)

    def __contains__(self, key: object) -> bool:
        return key in self._by_name() if isinstance(key, str) else super().__contains__(key)

    def get(self, name: str, default: Any = None) -> Any:
        return self._by_name().get(name, default)
