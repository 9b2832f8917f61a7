"""Reads from a built outboxd which platform it is for, and rejects one that would not start on all of that platform."""

import re
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

# Every system with glibc has these, and the manylinux rules allow them.
SYSTEM_LIBRARY = re.compile(r"(libc|libm|libdl|libpthread|librt|libutil|libgcc_s|ld-linux-[\w-]+)\.so\.\d+")
ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
# An arm64 kernel has pages of 4, 16 or 64 KiB.
PAGE_BYTES_MAX = 64 << 10

MACH_O_ARM64 = b"\xcf\xfa\xed\xfe\x0c\x00\x00\x01"
LC_LOAD_DYLIB, LC_CODE_SIGNATURE, LC_BUILD_VERSION = 0x0C, 0x1D, 0x32


class PackagingError(Exception):
    """One line that says what is wrong and what to do."""


@dataclass(frozen=True)
class Program:
    path: Path
    system: str
    """`linux` or `macos`."""
    machine: str
    """As `uname -m` prints it there."""
    oldest: str
    """The oldest version of glibc or macOS that runs it."""
    needs_libgcc: bool = False

    @property
    def platform(self) -> str:
        return f"{self.system}-{self.machine}"

    @property
    def rust_target(self) -> str:
        return "aarch64-apple-darwin" if self.system == "macos" else f"{self.machine}-unknown-linux-gnu"

    @property
    def wheel_tags(self) -> list[str]:
        if self.system == "macos":
            # pip knows only whole versions since macOS 11.
            major, minor = map(int, self.oldest.split("."))
            return [f"macosx_{major + (minor > 0)}_0_{self.machine}"]
        # An older pip knows only the first name.
        legacy = [f"manylinux2014_{self.machine}"] if self.oldest == "2.17" else []
        return [*legacy, f"manylinux_{self.oldest.replace('.', '_')}_{self.machine}"]


def examine(path: Path) -> Program:
    with path.open("rb") as file:
        head = file.read(64 << 10)
    if head.startswith(MACH_O_ARM64):
        return mach_o(path, head)
    if head.startswith(b"\x7fELF\x02\x01") and (machine := ELF_MACHINES.get(int.from_bytes(head[18:20], "little"))):
        return elf(path, machine)
    raise PackagingError(f"{path} is not an executable for Linux on x86-64 or arm64, or macOS on arm64: name a built outboxd")


def elf(path: Path, machine: str) -> Program:
    # Unlike objdump, any readelf reads every processor's files.
    command = ["env", "LC_ALL=C", "readelf", "--wide", "--dynamic", "--segments", "--version-info", path]
    report = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    libraries: list[str] = re.findall(r"\(NEEDED\).*\[(.+)\]", report)
    versions = [int(minor) for minor in re.findall(r"Name: GLIBC_2\.(\d+)", report)]
    if not versions:
        raise PackagingError(f"{path} does not use glibc: build it for {machine}-unknown-linux-gnu")
    for library in libraries:
        if not SYSTEM_LIBRARY.fullmatch(library):
            raise PackagingError(f"{path} needs {library}, which not every system has: link it statically")
    alignments = [int(text, 16) for text in re.findall(r"(?m)^ *LOAD .* (0x\w+)$", report)]
    if machine == "aarch64" and min(alignments) < PAGE_BYTES_MAX:
        raise PackagingError(f"{path} would not load with 64 KiB pages: link it with -z max-page-size={PAGE_BYTES_MAX}")
    # The newest symbol decides. pip knows no glibc before 2.17 on arm64.
    return Program(path, "linux", machine, f"2.{max(*versions, 17)}", "libgcc_s.so.1" in libraries)


def mach_o(path: Path, head: bytes) -> Program:
    commands: list[tuple[int, bytes]] = []
    at = 32
    for _ in range(struct.unpack_from("<I", head, 16)[0]):
        kind, size = struct.unpack_from("<II", head, at)
        commands.append((kind, head[at : at + size]))
        at += size
    for kind, command in commands:
        if kind == LC_LOAD_DYLIB:
            library = command[struct.unpack_from("<I", command, 8)[0] :].rstrip(b"\0").decode()
            if not library.startswith(("/usr/lib/", "/System/")):
                raise PackagingError(f"{path} needs {library}, which not every Mac has: link it statically")
    by_kind = dict(commands)
    if LC_CODE_SIGNATURE not in by_kind:
        raise PackagingError(f"{path} has no signature, so macOS would kill it: run codesign --sign - on it")
    oldest = struct.unpack_from("<I", by_kind[LC_BUILD_VERSION], 12)[0]
    return Program(path, "macos", "arm64", f"{oldest >> 16}.{oldest >> 8 & 0xFF}")
