"""The steps. Each module has a repository of the same name, and its public functions run in order."""

import inspect
from types import ModuleType

from stories import bootstrap, credentials, environments, files, incidents, moving, refactoring, reviews
from team import Step


def steps(module: ModuleType) -> list[Step]:
    own = [it for it in vars(module).values() if inspect.isfunction(it) and it.__module__ == module.__name__]
    return [function for function in own if not function.__name__.startswith("_")]


STORIES = {
    module.__name__.rpartition(".")[2]: steps(module)
    for module in (reviews, refactoring, environments, credentials, files, incidents, moving, bootstrap)
}
