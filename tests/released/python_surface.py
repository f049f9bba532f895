"""Print the public API of the Python package, one fact per line.

Usage: python_surface.py [PAGE...]

Given pages of the manual, the script leaves out the fields and methods that they do not mention.
The current package must print every line that was recorded in that way.
"""

import inspect
import re
import subprocess
import sys
import typing
from collections.abc import Iterator
from pathlib import Path

import anneal
import anneal.testing

INSTANCE_ATTRIBUTE = re.compile(r"^ +self\.(\w+)(?:: [^=\n]+)? = ", re.MULTILINE)
PUBLIC_DUNDERS = re.compile(r"__(init|call|a?enter|a?exit|await|a?iter|getitem|getattr|len|contains)__")
DOCUMENTED_NAMES = {name for page in sys.argv[1:] for name in re.findall(r"(?<=[.`])\w+|\w+(?==)", Path(page).read_text())}


def is_public(member: str) -> bool:
    """Return whether the facts should include a field or method."""
    if member.startswith("_"):
        return bool(PUBLIC_DUNDERS.fullmatch(member))
    return not DOCUMENTED_NAMES or member in DOCUMENTED_NAMES


def function_facts(name: str, function: object) -> Iterator[str]:
    """Describe every way in which a function can be called."""
    yield f"{name} is {'async' if inspect.iscoroutinefunction(function) else 'a function'}"
    required = []
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            yield f"{name} accepts {parameter.kind.description} arguments"
            continue
        if parameter.kind != parameter.KEYWORD_ONLY:
            yield f"{name} accepts {parameter.name} at position {position}"
        if parameter.kind != parameter.POSITIONAL_ONLY:
            yield f"{name} accepts {parameter.name} by keyword"
        if parameter.default is parameter.empty:
            required.append(parameter.name)
        elif isinstance(parameter.default, str | int | float | None):
            yield f"{name} defaults {parameter.name} to {parameter.default!r}"
    yield f"{name} requires only ({', '.join(required)})"
    overloads = typing.get_overloads(function)
    if function not in overloads:
        for overload in overloads:
            yield from function_facts(name, overload)


def class_facts(name: str, cls: type) -> Iterator[str]:
    """Describe the public bases, fields and methods of a class."""
    for base in cls.__mro__[1:-1]:
        if not base.__name__.startswith("_"):
            yield f"{name} extends {base.__name__}"
    members = {}
    for base in reversed(cls.__mro__):
        if base.__module__.startswith("anneal"):
            members |= dict.fromkeys(INSTANCE_ATTRIBUTE.findall(inspect.getsource(base))) | dict(vars(base))
    for member, value in members.items():
        if not is_public(member):
            continue
        # Users receive instances of the other classes from the library.
        if member == "__init__" and not issubclass(cls, (anneal.AnnealError, anneal.Fail, anneal.Retry, anneal.RetryPolicy, anneal.Flow)):
            continue
        yield f"{name}.{member} exists"
        if inspect.isfunction(value):
            yield from function_facts(f"{name}.{member}", value)


def facts() -> Iterator[str]:
    """Describe every exported name, and the flags of `python -m anneal worker`."""
    exports = {name: getattr(anneal, name) for name in anneal.__all__}
    exports |= {f"testing.{name}": getattr(anneal.testing, name) for name in anneal.testing.__all__}
    for name, value in exports.items():
        yield f"{name} is exported"
        yield from class_facts(name, value) if inspect.isclass(value) else function_facts(name, value)
    usage = subprocess.check_output([sys.executable, "-m", "anneal", "worker", "--help"], text=True)
    for flag in re.findall(r"--[a-z-]+", usage):
        yield f"python -m anneal worker accepts {flag}"


print("\n".join(sorted(set(facts()))))
