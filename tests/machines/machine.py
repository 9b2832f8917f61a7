"""Runs a program on a simulated machine. Every limit applies only to that program, and is removed afterwards.

Memory and processes are limited by cgroups of either version, and files and address space by resource limits. The cores are
only simulated: a preloaded library reports more of them.
"""

import contextlib
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
# glibc allows eight arenas per core, and counts the cores without calling this function.
MORE_CORES = """
#define _GNU_SOURCE
#include <malloc.h>
#include <sched.h>
#include <string.h>

int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t *cores) {
    memset(cores, 0, bytes);
    for (size_t n = 0; n < CORES; n++) CPU_SET_S(n, bytes, cores);
    return 0;
}

__attribute__((constructor)) static void allow_arenas(void) { mallopt(M_ARENA_MAX, CORES * 8); }
"""
# A kernel whose setting is "always" treats every mapping as if it had asked for huge pages. This asks for them, also for
# wasmtime's pools, which it maps without libc.
HUGE_PAGES = r"""
#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

static void *ask_for_huge_pages(void *unused) {
    for (int round = 0; round < 20; round++, usleep(500000)) {
        FILE *maps = fopen("/proc/self/maps", "r");
        unsigned long from, to, inode;
        char line[512];
        while (maps && fgets(line, sizeof line, maps))
            if (sscanf(line, "%lx-%lx %*s %*s %*s %lu", &from, &to, &inode) == 3 && !inode)
                madvise((void *)from, to - from, MADV_HUGEPAGE);
        if (maps) fclose(maps);
    }
    return unused;
}

__attribute__((constructor)) static void start_asking(void) {
    pthread_t thread;
    pthread_create(&thread, 0, ask_for_huge_pages, 0);
}
"""


@dataclass(frozen=True)
class Machine:
    cores: int
    mebibytes: int | None = None
    processes: int | None = None
    files: int | None = None
    address_gibibytes: int | None = None

    def __str__(self) -> str:
        limits = {"cores": self.cores, "MiB": self.mebibytes, "processes": self.processes, "files": self.files}
        limits["GiB"] = self.address_gibibytes
        return "-".join(f"{number}{unit}" for unit, number in limits.items() if number)


@dataclass(frozen=True)
class Container:
    """`prefix` goes before a command to run it inside."""

    prefix: list[str]
    memory_group: Path

    def kills(self) -> int:
        """Returns how many processes the kernel has killed for lack of memory."""
        return self.field(("memory.events", "memory.oom_control"), "oom_kill")

    def used_mebibytes(self) -> int:
        """Leaves out cached files and the kernel's own memory."""
        return self.field(("memory.stat",), "(?:anon|total_rss)") >> 20

    def field(self, files: tuple[str, ...], name: str) -> int:
        text = "".join(path.read_text() for file in files if (path := self.memory_group / file).exists())
        return int(re.findall(rf"^{name} (\d+)$", text, re.M)[0])


def parent_group(controller: str) -> Path:
    """Returns the nearest group below which this process can make one with this controller."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        own = CGROUPS / controllers / path.lstrip("/")
        if controller in controllers.split(","):
            # A container may see its own group at the top.
            return own if own.exists() else CGROUPS / controllers
        for group in [own, *own.parents] if not controllers else []:
            delegated = group / "cgroup.subtree_control"
            if delegated.exists() and controller in delegated.read_text().split():
                return group
    sys.exit(f"SKIPPED, needs root, and a cgroup whose children may use the controller {controller!r}")


def remove_group(group: Path) -> None:
    """A group can't be removed until the kernel has cleaned up after its processes."""
    for _ in range(100):
        with contextlib.suppress(OSError):
            return group.rmdir()
        time.sleep(0.1)


@contextlib.contextmanager
def container(machine: Machine, folder: Path) -> Iterator[Container]:
    """Creates the machine. `folder` is an empty one for its files."""
    memory, pids = (parent_group(controller) / f"outboxd-test-{os.getpid()}" for controller in ("memory", "pids"))
    with contextlib.ExitStack() as cleanup:
        for group in {memory, pids}:
            group.mkdir()
            cleanup.callback(remove_group, group)
        if machine.mebibytes:
            size = machine.mebibytes << 20
            files = {"memory.max": size, "memory.swap.max": 0, "memory.limit_in_bytes": size, "memory.memsw.limit_in_bytes": size}
            for file, value in files.items():
                if (memory / file).exists():
                    (memory / file).write_text(str(value))
        if machine.processes:
            (pids / "pids.max").write_text(str(machine.processes))

        # The compiler gets no environment variables, so the library is preloaded through a private view of /etc.
        compiler = ["cc", "-shared", "-fPIC", f"-DCORES={machine.cores}", "-xc", "-", "-o", folder / "cores.so"]
        source = MORE_CORES + (HUGE_PAGES if os.environ.get("OUTBOXD_HUGE_PAGES") else "")
        subprocess.run(compiler, input=source, text=True, check=True)
        (folder / "etc").mkdir()
        (folder / "etc/ld.so.preload").write_text(f"{folder}/cores.so\n")
        enter = """mount -t overlay overlay -o "lowerdir=$1/etc:/etc" /etc &&
            echo $$ >"$2/cgroup.procs" && echo $$ >"$3/cgroup.procs" && shift 3 && exec "$@" """
        prefix = ["unshare", "--mount", "sh", "-c", enter, "sh", str(folder), str(memory), str(pids), "prlimit"]
        prefix += [f"--nofile={machine.files}"] if machine.files else []
        prefix += [f"--as={machine.address_gibibytes << 30}"] if machine.address_gibibytes else []
        yield Container([*prefix, "--"], memory)
