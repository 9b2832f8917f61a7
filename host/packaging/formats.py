"""Writes archives, wheels, the npm package and checksums. The same input gives the same bytes."""

import base64
import gzip
import hashlib
import io
import json
import os
import tarfile
import time
import tomllib
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
VERSION: str = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["workspace"]["package"]["version"]
SUMMARY = "A relay for the transactional outbox, whose delivery logic is a sandboxed WebAssembly component"
LICENSE = "MIT OR Apache-2.0"
LICENSES = {name: (REPOSITORY / name).read_bytes() for name in ["LICENSE-APACHE", "LICENSE-MIT"]}
NOTICES = "THIRD-PARTY-NOTICES"
ABOUT = (HERE / "about.md").read_bytes()
NPM_PACKAGE = f"outboxd-{VERSION}.tgz"
# Yarn runs a script with any other ending as JavaScript.
NPM_START = "start.bin"
CHECKSUMS = "SHA256SUMS"
# Zip files have no earlier time than 1980.
TIME = max(int(os.environ.get("SOURCE_DATE_EPOCH", "0")), 315_619_200)

Files = dict[str, bytes]


def mode(name: str) -> int:
    return 0o755 if Path(name).name in ("outboxd", NPM_START) else 0o644


def write_tar(path: Path, top: str, files: Files) -> Path:
    """Puts the files into the folder `top` of a compressed archive."""
    with (
        path.open("wb") as raw,
        gzip.GzipFile("", "wb", 6, raw, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.USTAR_FORMAT) as archive,
    ):
        for name, content in sorted(files.items()):
            entry = tarfile.TarInfo(f"{top}/{name}")
            entry.size, entry.mode, entry.mtime = len(content), mode(name), TIME
            archive.addfile(entry, io.BytesIO(content))
    return path


def write_wheel(folder: Path, tags: list[str], binary: bytes, bill: Files, notices: bytes) -> Path:
    """The binary itself is the command that pip installs, so no Python runs when it starts."""
    info = f"outboxd-{VERSION}.dist-info"
    licenses = LICENSES | {NOTICES: notices}
    wheel = ["Wheel-Version: 1.0", "Generator: outboxd", "Root-Is-Purelib: false"]
    wheel += [f"Tag: py3-none-{tag}" for tag in tags]
    metadata = ["Metadata-Version: 2.4", "Name: outboxd", f"Version: {VERSION}", f"Summary: {SUMMARY}"]
    metadata += [f"License-Expression: {LICENSE}", *(f"License-File: {name}" for name in licenses)]
    metadata += ["Description-Content-Type: text/markdown", "", ABOUT.decode()]
    files = {
        f"outboxd-{VERSION}.data/scripts/outboxd": binary,
        **{f"{info}/licenses/{name}": content for name, content in licenses.items()},
        **{f"{info}/sboms/{name}": content for name, content in bill.items()},
        f"{info}/METADATA": "\n".join(metadata).encode(),
        f"{info}/WHEEL": "\n".join([*wheel, ""]).encode(),
    }
    record = ""
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{name},sha256={digest},{len(content)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    path = folder / f"outboxd-{VERSION}-py3-none-{'.'.join(tags)}.whl"
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, time.gmtime(TIME)[:6])
            # Without the bit of a regular file, pip would not make the binary executable.
            entry.external_attr = (0o100000 | mode(name)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path


def write_npm(folder: Path, programs: Files) -> Path:
    """`programs` are files below `program/PLATFORM`.

    One package holds every platform. With an optional dependency for each, a lock file that was written on one
    platform can lack the others, and installing from a file would still ask the registry for them.
    """
    manifest = {
        "name": "outboxd",
        "version": VERSION,
        "description": SUMMARY,
        "license": LICENSE,
        "bin": {"outboxd": NPM_START},
        # Yarn would otherwise keep the package in a zip file, from which no binary can start.
        "preferUnplugged": True,
        # Other systems get a line from the script, and no error when someone there installs a project's other packages.
        "os": ["!win32"],
    }
    own = {
        "package.json": json.dumps(manifest, indent=2).encode() + b"\n",
        NPM_START: (HERE / "npm-start").read_bytes(),
        "README.md": ABOUT,
    }
    return write_tar(folder / NPM_PACKAGE, "package", own | LICENSES | programs)


def programs_of_npm(package: Path) -> Files:
    with tarfile.open(package) as archive:
        return {
            entry.name.removeprefix("package/"): file.read()
            for entry in archive
            if entry.name.startswith("package/program/") and (file := archive.extractfile(entry))
        }


def write_checksums(folder: Path, paths: list[Path]) -> Path:
    lines = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in sorted(paths)]
    (folder / CHECKSUMS).write_text("".join(lines))
    return folder / CHECKSUMS
