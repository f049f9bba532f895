"""Random edits to the text of any formatted Terraform module.

An edit need not be valid. Plans must also agree on the configurations that they reject.
"""

import random
import re
from collections.abc import Callable
from dataclasses import dataclass

BLOCK = re.compile(r'^(resource|data|module|output) "([\w" -]+)" \{\n(?:.*\n)*?\}\n', re.MULTILINE)
# Comments, heredocs, and the arguments that do not take part in a plan.
INERT = re.compile(r"#.*|/\*[\s\S]*?\*/|.*<<-?(\w+)[\s\S]*?\1|\b(description|source) +=.*")
REFERENCE = re.compile(r"\b(?:var|local)\.\w+(?![\w.\[])|\b(?:terraform_data|module)\.\w+\.id\b")
REPETITIONS = ("count = 0", "count = 1", "count = 2", 'for_each = toset(["a", "b"])')
LIFECYCLES = (
    "create_before_destroy = true",
    "ignore_changes = all",
    "prevent_destroy = true",
    "replace_triggered_by = [{resource}]",
    'precondition {{\ncondition = {value} != ""\nerror_message = "Empty."\n}}',
    'postcondition {{\ncondition = self.id != ""\nerror_message = "No id."\n}}',
)


@dataclass
class Editor:
    """Each edit returns the new text, or raises `IndexError` if the text has no place for it."""

    rng: random.Random
    text: str

    def match(self, pattern: str | re.Pattern[str]) -> re.Match[str]:
        inert = [range(*found.span()) for found in INERT.finditer(self.text)]
        matches = re.finditer(pattern, self.text)
        return self.rng.choice([it for it in matches if not any(it.start() in r for r in inert)])

    def block(self, *kinds: str) -> re.Match[str]:
        return self.rng.choice([it for it in BLOCK.finditer(self.text) if it[1] in kinds])

    def address(self, *kinds: str) -> str:
        return address_of(self.block(*kinds))

    def value(self) -> str:
        if self.rng.random() < 0.4:
            return self.address("resource", "module", "data")
        return self.match(REFERENCE)[0]

    def replaced(self, found: re.Match[str], text: str) -> str:
        return self.text[: found.start()] + text + self.text[found.end() :]

    def with_line(self, block: re.Match[str], line: str) -> str:
        return self.replaced(block, f"{block[0][:-2]}  {line}\n}}\n")

    def new_name(self) -> str:
        return f"added{self.rng.randrange(100)}"

    def change_number(self) -> str:
        found = self.match(r"(?<=[ (\[])\d+\b")
        return self.replaced(found, str(abs(int(found[0]) + self.rng.choice([-1, 1]))))

    def change_string(self) -> str:
        found = self.match(r'(?:= |\[|, |\? |: )"\w+(?=")')
        return self.replaced(found, found[0] + self.rng.choice("xyz"))

    def negate(self) -> str:
        opposites = {"true": "false", "false": "true", "==": "!=", "!=": "=="}
        found = self.match(r"\btrue\b|\bfalse\b|[=!]=")
        return self.replaced(found, opposites[found[0]])

    def change_reference(self) -> str:
        return self.replaced(self.match(REFERENCE), self.match(REFERENCE)[0])

    def change_attribute(self) -> str:
        found = self.match(r"(?<=[\w\]]\.)(?:id|input|output|value)\b")
        return self.replaced(found, self.rng.choice(["id", "input", "output", "value"]))

    def wrap_reference(self) -> str:
        found = self.match(REFERENCE)
        wrapper = self.rng.choice(["sensitive({})", "try({}, null)", "[{}][0]", "jsonencode({})"])
        return self.replaced(found, wrapper.format(found[0]))

    def add_resource(self) -> str:
        argument = self.rng.choice(["input", "triggers_replace"])
        header = f'resource "terraform_data" "{self.new_name()}"'
        return f"{self.text}\n{header} {{\n  {argument} = {self.value()}\n}}\n"

    def add_output(self) -> str:
        lines = f"  value = {self.value()}\n  sensitive = {self.rng.choice(['true', 'false'])}"
        return f'{self.text}\noutput "{self.new_name()}" {{\n{lines}\n}}\n'

    def remove_block(self) -> str:
        return self.replaced(self.block("resource", "module", "output"), "")

    def remove_argument(self) -> str:
        return self.replaced(self.match(r"(?m)^  \w+ += .*[^{\[(]\n"), "")

    def add_repetition(self) -> str:
        return self.with_line(self.block("resource", "module"), self.rng.choice(REPETITIONS))

    def add_dependency(self) -> str:
        line = f"depends_on = [{self.address('resource', 'module')}]"
        return self.with_line(self.block("resource", "module", "data", "output"), line)

    def add_lifecycle(self) -> str:
        setting = self.rng.choice(LIFECYCLES)
        setting = setting.format(resource=self.address("resource"), value=self.value())
        return self.with_line(self.block("resource"), f"lifecycle {{\n    {indent(setting)}\n  }}")

    def rename(self) -> str:
        block, name = self.block("resource", "module"), self.new_name()
        old = address_of(block)
        kind, _, label = old.rpartition(".")
        text = self.replaced(block, block[0].replace(f'"{label}" {{', f'"{name}" {{', 1))
        text = re.sub(rf"(?<![\w.]){re.escape(old)}\b", f"{kind}.{name}", text)
        moved = f"\nmoved {{\n  from = {old}\n  to   = {kind}.{name}\n}}\n"
        return text + self.rng.choice([moved, ""])


def indent(text: str) -> str:
    return text.replace("\n", "\n    ")


def address_of(block: re.Match[str]) -> str:
    labels = block[2].replace('" "', ".")
    return labels if block[1] == "resource" else f"{block[1]}.{labels}"


EDITS: dict[Callable[[Editor], str], int] = {
    Editor.change_number: 4,
    Editor.change_string: 4,
    Editor.negate: 1,
    Editor.change_reference: 2,
    Editor.change_attribute: 1,
    Editor.wrap_reference: 2,
    Editor.add_resource: 2,
    Editor.add_output: 1,
    Editor.remove_block: 2,
    Editor.remove_argument: 1,
    Editor.add_repetition: 1,
    Editor.add_dependency: 2,
    Editor.add_lifecycle: 2,
    Editor.rename: 1,
}


def mutated(rng: random.Random, name: str, text: str) -> str:
    """Returns the text of the file `name` after an edit, which may have had no effect."""
    edit = rng.choices(list(EDITS), list(EDITS.values()))[0]
    try:
        return (edit if name.endswith(".tf") else Editor.change_number)(Editor(rng, text))
    except IndexError:
        return text
