"""The component's entry. It runs once, during the build, and its result is the snapshot from which every instance starts."""

import gc
import os
import pickle
import sys

from . import files
from .plan import PACKAGES, PROJECT, SDK, STANDARD_LIBRARY, WORK, Plan


def prepare() -> None:
    """Each import here needs what the lines before it have installed."""
    plan: Plan = pickle.loads(files.system_open(f"{WORK}/plan", "rb", 0).read())
    sys.dont_write_bytecode = True
    sys.path[:] = [STANDARD_LIBRARY, "/world", SDK, PROJECT, PACKAGES, "/bundled"]
    files.install()
    from . import modules, native, pack, process, temporary, tls

    pack.begin(plan["packages"])
    modules.install()
    modules.patches["tempfile"] = temporary.patch_tempfile
    native.install(plan["native"])
    process.begin_build()
    tls.install()
    from outboxd import calls, loop

    from . import clients, handler, library, long_loops, project, threads

    loop.install()
    clients.install()
    library.install()
    long_loops.install()
    threads.install()
    if plan["project"] is None:
        project.import_dependencies(plan["imports"])
    else:
        handler.handlers = project.load(plan["project"])
    calls.watch()
    process.end_build()
    gc.collect()
    pack.finish()
    report("native", " ".join(native.without_fallback(plan["native"])))


def report(name: str, text: str) -> None:
    """Leaves a file for `outboxd_build`. componentize-py hides what is printed, or wraps it in a traceback of its own."""
    with files.system_open(f"{WORK}/{name}", "w", encoding="utf-8", errors="replace") as file:
        file.write(text)


def describe(error: BaseException) -> str:
    """Formats a traceback without the frames of the import system."""
    import traceback

    frames = traceback.extract_tb(error.__traceback__)
    shown = [frame for frame in frames if not frame.filename.startswith(("<frozen", f"{SDK}/outboxd_runtime/"))]
    text = "".join(traceback.format_list(shown) + traceback.format_exception_only(error))
    text = text.replace(f'"{PROJECT}/', '"').replace(f'"{PACKAGES}/', '"').replace("outboxd_runtime.native.Unavailable: ", "")
    if type(error) is ModuleNotFoundError:
        text += "If it is a package, add it to requirements.txt and run `.venv/bin/pip install -r requirements.txt`\n"
    return text


try:
    prepare()
except BaseException as error:
    report("error", describe(error))
    os._exit(1)
# A collection writes to every object that it visits, which would copy the snapshot's pages in each instance.
gc.collect()
gc.freeze()
