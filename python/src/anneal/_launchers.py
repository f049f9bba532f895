"""Detects how the program was started, for the cases in which `sys.argv[0]` names a launcher instead of the program."""

from __future__ import annotations

import inspect
import os
import re
import sys
import sysconfig
from itertools import pairwise
from pathlib import Path

_WEB_SERVERS = ("uvicorn", "gunicorn", "hypercorn", "daphne", "granian", "waitress", "waitress-serve", "uwsgi", "flask", "fastapi")
_SERVERS = (*_WEB_SERVERS, "sanic", "quart", "litestar", "django", "django-admin", "celery", "dramatiq", "huey_consumer", "arq", "rq")
_TEST_RUNNERS = ("pytest", "py.test")
_APPLICATION_OPTIONS = ("-A", "--app", "--module", "--settings")
_APPLICATION_VARIABLES = {
    "uvicorn": "UVICORN_APP",
    "flask": "FLASK_APP",
    "django": "DJANGO_SETTINGS_MODULE",
    "django-admin": "DJANGO_SETTINGS_MODULE",
}
# Server options whose values could be mistaken for the application's module or file.
_OTHER_OPTIONS = ("-c", "--config", "-k", "--worker-class", "--loop", "--http", "--ws", "--reload-include", "--reload-exclude")
_MODULE_AND_ATTRIBUTE = re.compile(r"[\w./-]+:[^\W\d][\w.]*(\(.*\))?")


def _callers() -> list[tuple[str, str, bool]]:
    """Return the module name and file of each frame outside this package, outermost first, and whether the frame is an import."""
    callers = []
    frame = inspect.currentframe()
    while frame:
        name, file = frame.f_globals.get("__name__", ""), frame.f_globals.get("__file__")
        if file and name.partition(".")[0] != __package__:
            callers.append((name, str(file), frame.f_code.co_name == "<module>"))
        frame = frame.f_back
    return callers[::-1]


# Capture the call stack at import. A flow may start on another thread, whose call stack does not include the launcher.
_IMPORTERS = _callers()


def _is_library(path: Path) -> bool:
    return bool({"site-packages", "dist-packages"} & set(path.parts)) or path.is_relative_to(sysconfig.get_path("stdlib"))


def _command() -> str:
    """Return the name of the installed command that was run, directly or with `python -m`. The name is empty for a script."""
    path = Path(sys.argv[0])
    if path.name == "__main__.py":
        return path.parent.name if _is_library(path) else ""
    is_installed = path.name in (*_SERVERS, *_TEST_RUNNERS) or path.parent == Path(sysconfig.get_path("scripts"))
    return path.name if is_installed else ""


def is_test_run() -> bool:
    """Return whether pytest or `python -m unittest` runs this process."""
    # Editors and pytest-xdist start pytest from scripts of their own.
    is_imported_by_pytest = any(name.startswith("_pytest.") for name, _, _ in _IMPORTERS)
    return is_imported_by_pytest or _command() in _TEST_RUNNERS or sys.argv[0].endswith(" -m unittest")


def is_interactive() -> bool:
    """Return whether the code comes from a notebook or a REPL."""
    main = vars(sys.modules["__main__"])
    if "get_ipython" in main:
        # `ipython script.py` and `%run script.py` run a script.
        return Path(main.get("__file__") or "/").resolve() != Path(sys.argv[0]).resolve()
    is_prompt = hasattr(sys, "ps1") or bool(sys.flags.interactive)
    return (is_prompt and sys.argv[0] in ("", "-")) or _command() in ("asyncio", "bpython", "ptpython")


def notebook_path() -> Path | None:
    """Return the path of the notebook, if Jupyter Server or Visual Studio Code passed the path to this kernel."""
    main = vars(sys.modules["__main__"])
    if "get_ipython" not in main or not hasattr(main["get_ipython"](), "kernel"):
        return None
    path = Path(main.get("__vsc_ipynb_file__") or main.get("__session__") or os.environ.get("JPY_SESSION_NAME") or "")
    if path.suffix != ".ipynb":
        return None
    # A relative path starts at the server's root, which is unknown. The kernel's first directory contains the notebook.
    return (path if path.is_absolute() else Path((main.get("_dh") or ["."])[0], path.name)).resolve()


def pending_main_module() -> Path | None:
    """Return the future value of `sys.argv[0]` while `python -m package.module` is still importing the package."""
    if sys.argv[0] != "-m":
        return None
    name = re.sub(r"^-[A-Za-z]*?m", "", sys.orig_argv[-len(sys.argv)])
    return _module_path(f"{name}.__main__") or _module_path(name)


def application_path() -> Path | None:
    """Return the file of the application that a server has loaded, or None if no server started this process."""
    if Path(sys.argv[0]) == Path(__file__).with_name("__main__.py"):
        # `python -m anneal worker MODULE` serves the application in its first module.
        modules = (word for option, word in pairwise(sys.argv[1:]) if "=" in option or not option.startswith("-"))
        return next(filter(None, map(_module_path, modules)), None)
    command = _command()
    if not command:
        return None
    imports = [Path(file).resolve() for name, file, is_import in _IMPORTERS if is_import and not name.startswith("__")]
    named = [path for name in _application_arguments(command) if (path := _module_path(name))]
    if command not in _SERVERS:
        # Any other command is a launcher only if it imported this package through a module that its arguments name.
        return next((path for path in named if path in imports), None)
    callers = [Path(file).resolve() for name, file, _ in (*_IMPORTERS, *_callers()) if not name.startswith("__")]
    path = next(iter(named or imports or [path for path in callers if not _is_library(path)]), Path(command).resolve())
    # A Django project has one entry module for each kind of server.
    return path.with_name("wsgi.py") if path.name == "asgi.py" else path


def _application_arguments(command: str) -> list[str]:
    """Return the modules and files on the command line that could be the application."""
    words = [word for argument in sys.argv for word in (argument.split("=", 1) if argument.startswith("--") else [argument])]
    names = [
        word
        for option, word in pairwise(words)
        if option in _APPLICATION_OPTIONS or (option not in _OTHER_OPTIONS and _MODULE_AND_ATTRIBUTE.fullmatch(word))
    ]
    names.append(os.environ.get(_APPLICATION_VARIABLES.get(command, ""), ""))
    return [name.partition(":")[0] for name in names if name]


def _module_path(name: str) -> Path | None:
    """Locate a module without importing it."""
    if file := getattr(sys.modules.get(name), "__file__", None):
        return Path(file).resolve()
    stem = name.removesuffix(".py").replace(".", "/")
    candidates = (Path(root, stem + ending) for root in (*sys.path, ".") for ending in ("/__init__.py", ".py"))
    return next((path.resolve() for path in candidates if path.is_file()), None)


def server_paths() -> list[Path]:
    """Return the values of `sys.argv[0]` under which the servers of this Python environment run."""
    scripts, packages = Path(sysconfig.get_path("scripts")), Path(sysconfig.get_path("purelib"))
    return [path.resolve() for name in _SERVERS for path in (scripts / name, packages / name / "__main__.py")]
