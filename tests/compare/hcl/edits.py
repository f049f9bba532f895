"""Random configurations of the test provider's resources, and random edits to them."""

import json
import random
from collections.abc import Iterator
from dataclasses import dataclass, replace

MAX_BLOCKS = 6


@dataclass(frozen=True)
class Block:
    """A resource block. The links hold the numbers of earlier blocks, so no cycle can form."""

    label: str
    in_module: bool = False
    value: int = 1
    # A change of `place` forces a replacement.
    place: int = 1
    # The value of `count`, or the keys of `for_each`.
    instances: int | tuple[str, ...] | None = None
    references: frozenset[int] = frozenset()
    depends_on: frozenset[int] = frozenset()
    triggers: frozenset[int] = frozenset()
    create_before_destroy: bool = False
    ignores_value: bool = False

    @property
    def address(self) -> str:
        prefix = f"module.{self.label}." if self.in_module else ""
        return f"{prefix}rehearsal_thing.{self.label}"

    @property
    def ids(self) -> str:
        """Returns an expression for the ids of all instances, in the block's own module."""
        own = f"rehearsal_thing.{self.label}"
        return f"[{own}.id]" if self.instances is None else f"[for it in {own} : it.id]"


# Blocks by number. The objects of block 3 are named `3` or `3.KEY`, whatever their address.
Config = dict[int, Block]


def dependencies(config: Config, number: int) -> frozenset[int]:
    block = config.get(number, Block(""))
    return block.references | block.depends_on | block.triggers


def normalized(config: Config) -> Config:
    """Removes the links to missing blocks, and the triggers that would cross a module."""
    present = frozenset(config)
    in_root = frozenset(number for number, block in config.items() if not block.in_module)
    return {
        number: replace(
            block,
            references=block.references & present,
            depends_on=block.depends_on & present,
            triggers=frozenset() if block.in_module else block.triggers & in_root,
        )
        for number, block in sorted(config.items())
    }


def edited(rng: random.Random, block: Block, earlier: list[int]) -> Block:
    link = frozenset(rng.sample(earlier, min(1, len(earlier))))
    return rng.choice(
        [
            replace(block, value=block.value + 1),
            replace(block, value=block.value + 1),
            replace(block, place=block.place + 1),
            replace(block, place=block.place + 1),
            replace(block, instances=rng.choice([None, 0, 1, 2])),
            replace(block, instances=tuple(sorted(rng.sample("abc", 2)))),
            replace(block, references=block.references ^ link),
            replace(block, depends_on=block.depends_on ^ link),
            replace(block, triggers=block.triggers ^ link),
            replace(block, create_before_destroy=not block.create_before_destroy),
            replace(block, ignores_value=not block.ignores_value),
            replace(block, label=block.label + "x"),
            replace(block, in_module=not block.in_module),
        ]
    )


def history(seed: int, steps: int) -> list[Config]:
    """Returns a sequence of configurations, each a few edits away from its predecessor."""
    rng = random.Random(seed)
    config: Config = {}
    configs, created = [], 0
    for step in range(steps):
        for _ in range(rng.randint(1, 4) if step else 12):
            choice = rng.random()
            if len(config) < 3 or (choice < 0.15 and len(config) < MAX_BLOCKS):
                references = frozenset(other for other in config if rng.random() < 0.4)
                config[created] = Block(f"r{created}", references=references)
                created += 1
            elif choice > 0.9:
                del config[rng.choice(list(config))]
            else:
                number = rng.choice(list(config))
                config[number] = edited(rng, config[number], [it for it in config if it < number])
        config = normalized(config)
        configs.append(dict(config))
    return configs


def simplifications(configs: list[Config]) -> Iterator[list[Config]]:
    """Yields the histories that lack one step or one block."""
    for step in range(len(configs) if len(configs) > 1 else 0):
        yield configs[:step] + configs[step + 1 :]
    for number in sorted({number for config in configs for number in config}):
        yield [normalized({k: v for k, v in it.items() if k != number}) for it in configs]


def braces(header: str, lines: list[str]) -> list[str]:
    return [f"{header} {{", *(f"  {line}" for line in lines), "}"]


def resource(config: Config, number: int, links: list[str]) -> list[str]:
    block = config[number]
    if block.instances is None:
        lines = [f'name = "{number}"']
    elif isinstance(block.instances, int):
        lines = [f"count = {block.instances}", f'name = "{number}.${{count.index}}"']
    else:
        keys = json.dumps(block.instances)
        lines = [f"for_each = toset({keys})", f'name = "{number}.${{each.key}}"']
    lines += [f"value = {block.value}", f'place = "{block.place}"', *links]
    lifecycle = ["create_before_destroy = true"] * block.create_before_destroy
    lifecycle += ["ignore_changes = [value]"] * block.ignores_value
    if block.triggers:
        triggers = ", ".join(config[other].address for other in sorted(block.triggers))
        lifecycle.append(f"replace_triggered_by = [{triggers}]")
    lines += braces("lifecycle", lifecycle) if lifecycle else []
    return braces(f'resource "rehearsal_thing" "{block.label}"', lines)


def render(config: Config, previous: Config) -> dict[str, str]:
    """Returns the source files by path, with `moved` blocks for the changed addresses."""
    files: dict[str, list[str]] = {}
    main: list[str] = []
    for number, block in config.items():
        used = [config[other] for other in sorted(block.references)]
        ids = [f"module.{it.label}.ids" if it.in_module else it.ids for it in used]
        links = [f"refs = concat({', '.join(ids)})"] if ids else []
        awaited = [config[other] for other in sorted(block.depends_on)]
        names = [f"module.{it.label}" if it.in_module else it.address for it in awaited]
        links += [f"depends_on = [{', '.join(names)}]"] if names else []
        if block.in_module:
            main += braces(f'module "{block.label}"', [f'source = "./{block.label}"', *links])
            files[f"{block.label}/main.tf"] = [
                *braces('variable "refs"', ["default = null"]),
                *resource(config, number, ["refs = var.refs"]),
                *braces('output "ids"', [f"value = {block.ids}"]),
            ]
        else:
            main += resource(config, number, links)
        if number in previous and previous[number].address != block.address:
            main += braces("moved", [f"from = {previous[number].address}", f"to = {block.address}"])
    files["main.tf"] = main
    return {path: "".join(f"{line}\n" for line in lines) for path, lines in files.items()}
