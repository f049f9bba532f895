"""Compares `fmt` with OpenTofu's, byte for byte, on the files of public repositories.

Most published files are formatted already, so each file is also compared after every edit in
`MANGLERS`. An edit may make a file invalid. Both tools must then leave the file alone.
"""

import argparse
import difflib
import random
import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from workspace import absolute

REPOSITORIES = Path(__file__).with_name("fmt-repositories.txt")
EXTENSIONS = (".tf", ".tofu", ".tfvars", ".tftest.hcl", ".tofutest.hcl")
MAX_SHOWN_FILES = 3
MAX_SHOWN_LINES = 20

PUNCTUATION = re.compile(r" *(\.\.\.|[=!<>]=|=>|&&|\|\||::|(?<!<)[=,?:()\[\]]) *")
SIMPLE_ARGUMENT = re.compile(r"^( *[\w-]+ *= *)([\w.]+(?:\(.*\)|\[.*\])?)$", re.MULTILINE)
BLOCK_HEADER = re.compile(r'^ *\w+( "[A-Za-z_][\w-]*")+ \{$', re.MULTILINE)

Mangler = Callable[[str, random.Random], str]


def scatter_spaces(text: str, rng: random.Random) -> str:
    def gap() -> str:
        return rng.choice(["", "", " ", "   ", "\t"])

    text = PUNCTUATION.sub(lambda match: gap() + match[1] + gap(), text)
    return re.sub(
        r"[$%]\{(?!~)|(?<!~)\}|^", lambda match: match[0] + gap(), text, flags=re.MULTILINE
    )


def use_legacy_syntax(text: str, rng: random.Random) -> str:
    def wrap(match: re.Match[str]) -> str:
        if match[1].split("=")[0].strip() == "type":
            return match[1] + rng.choice(['"string"', '"list"', '"map"', '"set"', "list", "set"])
        padding = rng.choice(["", "", " ", "\n"])
        return f'{match[1]}"${{{padding}{match[2]}{padding}}}"'

    text = BLOCK_HEADER.sub(lambda match: match[0].replace('"', ""), text)
    return SIMPLE_ARGUMENT.sub(wrap, text)


def add_comments(text: str, rng: random.Random) -> str:
    comments = ["", "", "", "# a = {", "  // b", " /* c */", "/* d\n e */ # f"]
    text = re.sub(
        r"(?<=[\"\d,\[\]{}()])$", lambda _: rng.choice(comments), text, flags=re.MULTILINE
    )
    return re.sub(" = ", lambda _: rng.choice([" = "] * 8 + ["/**/=", "=/* g */"]), text)


def add_wide_characters(text: str, rng: random.Random) -> str:
    names = ["", "é", "e\u0301", "名前"]
    values = [*names, "\U0001f469\u200d\U0001f4bb", "\U0001f1f3\U0001f1ff"]
    text = re.sub(r"(?<=\w)(?= += )", lambda _: rng.choice(names), text)
    return re.sub(r'"$', lambda _: rng.choice(values) + '" # c', text, flags=re.MULTILINE)


def use_heredocs(text: str, rng: random.Random) -> str:
    def convert(match: re.Match[str]) -> str:
        return rng.choice([match[0], f"=<<E\n{match[1]}\nE", f"= <<-E\n\t{match[1]}\n   E"])

    return re.sub(r'= "([^"\n]*)"$', convert, text, flags=re.MULTILINE)


def move_line_breaks(text: str, rng: random.Random) -> str:
    text = re.sub(r"(?<=[(\[,])\n", lambda _: rng.choice(["\n", ""]), text)
    return re.sub(
        r'^[^"#/\n]*[(\[]',
        lambda match: match[0] + rng.choice(["\n", ""]),
        text,
        flags=re.MULTILINE,
    )


MANGLERS: dict[str, Mangler] = {
    "unchanged": lambda text, _: text,
    "unindented": lambda text, _: re.sub(r"^[ \t]+", "", text, flags=re.MULTILINE).rstrip("\n"),
    "squeezed": lambda text, _: PUNCTUATION.sub(r"\1", text),
    "scattered": scatter_spaces,
    "windows": lambda text, _: "\ufeff" + re.sub(r"\r?\n", "\r\n", text.replace("  ", "\t")),
    "legacy": use_legacy_syntax,
    "comments": add_comments,
    "wide": add_wide_characters,
    "heredocs": use_heredocs,
    "rewrapped": move_line_breaks,
}


def read_repository(name: str, clones: Path) -> dict[str, str]:
    """Returns the text of each configuration file. Clones the repository unless it exists."""
    root = clones / name
    if not root.exists():
        url = f"https://github.com/{name}.git"
        subprocess.run(["git", "clone", "--quiet", "--depth=1", url, root], check=True)
    paths = sorted(path for path in root.rglob("*") if path.name.endswith(EXTENSIONS))
    return {
        str(path.relative_to(root)): path.read_bytes().decode(errors="surrogateescape")
        for path in paths
        if path.is_file()
    }


def format_all(command: list[str], inputs: dict[str, bytes]) -> tuple[object, dict[str, bytes]]:
    """Returns the command's exit code and standard output, and the resulting files."""
    with tempfile.TemporaryDirectory() as temporary:
        root = Path(temporary)
        for name, content in inputs.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)
        arguments = [*command, "fmt", "-recursive", "-no-color"]
        result = subprocess.run(arguments, cwd=root, capture_output=True, check=False)
        files = {name: (root / name).read_bytes() for name in inputs}
    return (result.returncode, result.stdout), files


def compare(label: str, inputs: dict[str, bytes], commands: list[list[str]]) -> Counter[str]:
    with ThreadPoolExecutor() as pool:
        results = pool.map(lambda command: format_all(command, inputs), commands)
    (expected_report, expected), (report, actual) = results
    different = [name for name in inputs if expected[name] != actual[name]]
    for name in different[:MAX_SHOWN_FILES]:
        sides = [files[name].decode(errors="replace").split("\n") for files in (expected, actual)]
        diff = list(difflib.unified_diff(*sides, "tofu", "anneal", n=1, lineterm=""))
        print(f"{label}: {name}", *diff[:MAX_SHOWN_LINES], sep="\n")
    if report != expected_report and not different:
        print(f"{label}: the exit code or the list of files differs")
    return Counter(
        compared=len(inputs),
        rewritten=sum(expected[name] != content for name, content in inputs.items()),
        different=len(different) or int(report != expected_report),
    )


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--anneal", type=absolute, required=True, help="the anneal binary")
    parser.add_argument("--tofu", default="tofu", help="the OpenTofu program")
    parser.add_argument("--clones", type=absolute, required=True, help="holds OWNER/NAME/")
    parser.add_argument("--only", default="", help="a pattern for `OWNER/NAME EDIT`")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    commands = [[arguments.tofu], [str(arguments.anneal), "tofu"]]

    total: Counter[str] = Counter()
    for name in re.findall(r"^[^#\s]+", REPOSITORIES.read_text(), re.MULTILINE):
        edits = [edit for edit in MANGLERS if re.search(arguments.only, f"{name} {edit}")]
        if not edits:
            continue
        texts = read_repository(name, arguments.clones)
        if not texts:
            raise SystemExit(f"{arguments.clones / name} has no configuration files")
        counts: Counter[str] = Counter()
        for edit in edits:
            rng = random.Random(arguments.seed)
            inputs = {
                path: MANGLERS[edit](text, rng).encode(errors="surrogateescape")
                for path, text in texts.items()
            }
            counts.update(compare(f"{name} {edit}", inputs, commands))
        print(f"{name}: {len(texts)} files; {summary(counts)}", flush=True)
        total.update(counts)
    print(f"total: {summary(total)}")
    return int(total["different"] > 0 or total["compared"] == 0)


def summary(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {name}" for name, count in counts.items())


if __name__ == "__main__":
    sys.exit(main())
