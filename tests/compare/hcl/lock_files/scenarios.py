"""Combinations of caches, mirrors and registries. Each step names the version that it must lock."""

from collections.abc import Callable

from machine import Machine
from publisher import OTHER_PLATFORMS, PLATFORMS, TERRAFORM, Package

Scenario = Callable[[Machine], None]
SCENARIOS: dict[str, Scenario] = {}


def scenario(function: Scenario) -> Scenario:
    SCENARIOS[function.__name__.replace("_", "-")] = function
    return function


def init_twice(machine: Machine, version: str, *flags: str) -> None:
    """Initializes a new directory. The second run has an entry and an installed package."""
    machine.enter("new")
    machine.init(*flags, version=version)
    machine.init(version=version)


@scenario
def registry(machine: Machine) -> None:
    init_twice(machine, "2.0.0")
    machine.enter("bounded", "~> 1.0, != 1.1.0, >= 1")
    machine.init(version="1.0.0")
    machine.enter("impossible", "> 2.0")
    machine.init(version=None)


@scenario
def registry_after_an_older_version(machine: Machine) -> None:
    machine.enter("old", "1.0.0")
    machine.init(version="1.0.0")
    init_twice(machine, "2.0.0")


@scenario
def registry_after_the_other_registry(machine: Machine) -> None:
    machine.enter("old", host=TERRAFORM)
    machine.init(version="2.0.0")
    init_twice(machine, "2.0.0")


@scenario
def cold_cache(machine: Machine) -> None:
    machine.use_cache()
    init_twice(machine, "2.0.0")
    machine.enter("second")
    machine.init(version="2.0.0")


@scenario
def warm_cache(machine: Machine) -> None:
    machine.use_cache()
    for version in ("1.0.0", "2.0.0", "3.0.0"):
        Package(version).write_unpacked(machine.cache)
    init_twice(machine, "2.0.0")


@scenario
def cache_with_other_builds(machine: Machine) -> None:
    machine.configure(settings=f'plugin_cache_dir = "{machine.cache}"')
    Package("2.0.0", TERRAFORM).write_unpacked(machine.cache)
    Package("2.0.0", build="patched").write_unpacked(machine.cache)
    init_twice(machine, "2.0.0")


@scenario
def cache_without_a_source(machine: Machine) -> None:
    machine.use_cache()
    machine.configure(machine.filesystem_mirror())
    Package("2.0.0").write_unpacked(machine.cache)
    machine.enter("new")
    machine.init(version=None)


@scenario
def cache_that_may_break_the_lock_file(machine: Machine) -> None:
    machine.use_cache()
    machine.configure(settings="plugin_cache_may_break_dependency_lock_file = true")
    Package("1.1.0", build="patched").write_unpacked(machine.cache)
    Package("2.0.0", TERRAFORM).write_unpacked(machine.cache)
    init_twice(machine, "2.0.0")
    machine.enter("cached", "~> 1.0")
    machine.init(version="1.1.0")
    machine.configure()
    machine.environment["TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE"] = "1"
    machine.enter("by-variable", "~> 1.0")
    machine.init(version="1.1.0")


@scenario
def packed_mirror(machine: Machine) -> None:
    machine.configure(machine.filesystem_mirror())
    for platform in PLATFORMS:
        Package("1.1.0", platform=platform).write_packed(machine.mirror)
    Package("2.0.0", TERRAFORM).write_packed(machine.mirror)
    init_twice(machine, "1.1.0")


@scenario
def unpacked_mirror_after_the_registry(machine: Machine) -> None:
    machine.enter("old", "1.1.0")
    machine.init(version="1.1.0")
    machine.configure(machine.filesystem_mirror())
    Package("1.1.0").write_unpacked(machine.mirror)
    init_twice(machine, "1.1.0")


@scenario
def registry_after_a_mirror_with_another_build(machine: Machine) -> None:
    machine.configure(machine.filesystem_mirror())
    Package("2.0.0", build="patched").write_packed(machine.mirror)
    machine.enter("old")
    machine.init(version="2.0.0")
    machine.configure()
    init_twice(machine, "2.0.0")
    machine.enter("old")
    machine.init(version="2.0.0")


@scenario
def implied_mirrors(machine: Machine) -> None:
    Package("2.0.0", TERRAFORM).write_unpacked(machine.home / ".terraform.d/plugins")
    machine.enter("other-registry")
    machine.init(version="2.0.0")
    Package("1.0.0", build="patched").write_unpacked(machine.home / ".terraform.d/plugins")
    init_twice(machine, "1.0.0")
    machine.enter("vendored")
    Package("1.1.0").write_packed(machine.directory / "terraform.d/plugins")
    machine.init(version="1.1.0")


@scenario
def mirror_and_registry(machine: Machine) -> None:
    Package("1.1.0", build="patched").write_packed(machine.mirror)
    methods = [machine.filesystem_mirror(), "direct {}"]
    for order in ("mirror-first", "registry-first"):
        machine.configure(*methods)
        machine.enter(f"{order}-newest")
        machine.init(version="2.0.0")
        machine.enter(f"{order}-in-both", "~> 1.0")
        machine.init(version="1.1.0")
        methods.reverse()


@scenario
def include_and_exclude(machine: Machine) -> None:
    Package("1.0.0", build="patched").write_unpacked(machine.mirror)
    for name, pattern, version in (("mirrored", "acme/*", "1.0.0"), ("direct", "other/*", "2.0.0")):
        mirror = machine.filesystem_mirror(f'include = ["{pattern}"]')
        machine.configure(mirror, f'direct {{ exclude = ["{pattern}"] }}')
        machine.enter(name)
        machine.init(version=version)


@scenario
def network_mirrors(machine: Machine) -> None:
    for name in ("h1", "both", "none"):
        machine.configure(machine.network_mirror(name))
        machine.enter(name)
        machine.init(version="1.1.0")
        machine.init(version="1.1.0")


@scenario
def network_mirror_and_warm_cache(machine: Machine) -> None:
    machine.use_cache()
    for version in ("1.1.0", "2.0.0"):
        Package(version).write_unpacked(machine.cache)
    for name in ("h1", "both"):
        machine.configure(machine.network_mirror(name))
        machine.enter(name)
        machine.init(version="1.1.0")


@scenario
def plugin_dir(machine: Machine) -> None:
    machine.enter("old")
    machine.init(version="2.0.0")
    Package("1.0.0").write_packed(machine.mirror)
    init_twice(machine, "1.0.0", f"-plugin-dir={machine.mirror}")


@scenario
def upgrade(machine: Machine) -> None:
    machine.use_cache()
    Package("3.0.0").write_unpacked(machine.cache)
    machine.enter("new", "1.0.0")
    machine.init(version="1.0.0")
    machine.enter("new")
    machine.init(version="1.0.0")
    machine.init("-upgrade", version="2.0.0")
    machine.init("-upgrade", version="2.0.0")
    machine.enter("new", "~> 1.0")
    machine.init(version=None)
    machine.init("-upgrade", version="1.1.0")


@scenario
def entry_from_another_platform(machine: Machine) -> None:
    foreign = Package("1.1.0", platform=OTHER_PLATFORMS[0]).h1()
    machine.enter("mirrored")
    machine.lock("1.1.0", foreign)
    machine.init(version=None)
    machine.enter("signed")
    machine.lock("1.1.0", foreign, *(Package("1.1.0", platform=it).zh() for it in PLATFORMS))
    machine.init("-lockfile=readonly", version="1.1.0")
    machine.init(version="1.1.0")


@scenario
def incomplete_entries(machine: Machine) -> None:
    machine.use_cache()
    Package("1.0.0", TERRAFORM).write_unpacked(machine.cache)
    Package("2.0.0").write_unpacked(machine.cache)
    machine.enter("no-hashes")
    machine.lock("1.0.0")
    machine.init(version="1.0.0")
    for name, version in (("downloaded", "1.1.0"), ("cached", "2.0.0")):
        machine.enter(name)
        machine.lock(version, Package(version).h1())
        machine.init(version=version)


@scenario
def providers_lock(machine: Machine) -> None:
    platforms = [f"-platform={platform}" for platform in PLATFORMS[:2]]
    for platform in PLATFORMS:
        Package("1.0.0", platform=platform).write_packed(machine.mirror)
    for name, flags, version in (
        ("registry", [], "2.0.0"),
        ("network", [f"-net-mirror={machine.url}/both/"], "1.1.0"),
        ("filesystem", [f"-fs-mirror={machine.mirror}"], "1.0.0"),
    ):
        machine.enter(name)
        machine.run("providers", "lock", *flags, *platforms, version=version)
