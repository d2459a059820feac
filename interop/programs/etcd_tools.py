"""Walks the help of the real `etcdctl` and `etcdutl`, and checks our tools and docs/reference/etcd-compatibility.md against it.

The command output is compared by `crates/cli/tests/suite/compare`. This module checks that those scripts cover every
command, flag and output format.
"""

import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import ROOT, check

FORMATS = ("simple", "json", "fields", "table", "protobuf")
FLAG = re.compile(r"^ +(?:-(\w), )?--([a-z-]+)(?: (\w+))?  +.*?(?:\(default ([^)]*)\))?$", re.MULTILINE)
SAMPLES = {"": "true", "int": "7", "uint": "7", "duration": "7s", "string": "x", "strings": "x:1"}

# The commands that are not compared in every output format, with the reason.
NOT_IN_ALL_FORMATS = {
    "check datascale": "it prints the same in each",
    "check perf": "it prints the same in each",
    "completion": "it prints the same in each",
    "elect": "it prints as `get` does, and does not end",
    "lock": "it prints as `get` does, and does not end",
    "member promote": "it prints as `member update` does, and needs a running learner",
    "options": "it prints the same in each",
    "version": "it prints the same in each",
}
# The flags whose defaults our help describes in words instead of as a value.
DEFAULTS_IN_WORDS = {"lease", "initial-cluster"}


@dataclass(frozen=True)
class Flag:
    short: str
    name: str
    kind: str
    default: str

    def forms(self) -> list[list[str]]:
        """Returns every way of writing the flag on a command line."""
        value = SAMPLES[self.kind]
        names = [f"--{self.name}", *([f"-{self.short}"] if self.short else [])]
        return [[f"--{self.name}={value}"], *([name, value] if self.kind else [name] for name in names)]


def call(programs: Path, words: list[str], **variables: str) -> subprocess.CompletedProcess[str]:
    command, env = [programs / words[0], *words[1:]], {**os.environ, **variables}
    return subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60)


def flags_in(text: str) -> list[Flag]:
    return [Flag(*found) for found in FLAG.findall(text) if found[1] != "help"]


def walk(real: Path, path: list[str]) -> Iterator[tuple[list[str], list[Flag]]]:
    """Yields every leaf command along with its flags."""
    text = call(real, [*path, "--help"]).stdout
    lists = re.findall(r"^[A-Z][\w -]* (?:commands|Commands:)\n((?:  \S.*\n)+)", text, re.MULTILINE)
    names = [line.split()[0] for line in "".join(lists).splitlines()]
    if not names:
        yield path, flags_in(text)
    for name in names:
        yield from walk(real, [*path, name]) if name != "help" else ()


def documented(heading: str) -> list[str]:
    """Returns the backticked terms in the first column of the table with the given heading."""
    table = (ROOT / "docs/reference/etcd-compatibility.md").read_text().split(f"\n| {heading} |")[1].split("\n\n")[0]
    return [it for row in table.splitlines()[2:] for it in re.findall("`([^`]+)`", row.split(" | ")[0])]


def examples() -> list[list[str]]:
    """Returns the arguments of each command in the comparison scripts."""
    scripts = "".join(it.read_text() for it in (ROOT / "crates/cli/tests/suite/compare").glob("*.txt"))
    lines = re.findall(r"^\$ (?:\[\S+\] )*(.*)", scripts, re.MULTILINE)
    return [line.replace("FORMAT", it).replace("=", " ").split() for line in lines for it in FORMATS]


def gaps_in_examples(name: str, flags: list[Flag], all_examples: list[list[str]]) -> Iterator[str]:
    own = [" ".join([*words, ""]) for words in all_examples if f" {name} " in f" {' '.join(words)} "]
    wanted = [f"--{flag.name} " for flag in flags]
    wanted += [] if name in NOT_IN_ALL_FORMATS else [f"-w {it} " for it in FORMATS]
    yield from (f"no example of `{name}` has {it}" for it in wanted if not any(it in line for line in own))


def faults_of_flag(ours: Path, path: list[str], flag: Flag, help_text: str) -> Iterator[str]:
    for form in flag.forms():
        # The etcd tools only accept a boolean flag before the subcommand if it has an explicit value.
        first = 1 if flag.kind or "=" in form[0] else len(path)
        for words in ([*path[:at], *form, *path[at:]] for at in range(first, len(path) + 1)):
            if call(ours, [*words, "--help"]).returncode != 0:
                yield f"`{' '.join(words)}` is rejected"
    entry = re.search(rf"^ +(?:-\w, )?--{flag.name}(?![\w-])(.*?)(?=^ +(?:-\w, )?--|\Z)", help_text, re.MULTILINE | re.DOTALL)
    default = flag.default.strip('"[]')
    if entry and default and flag.name not in DEFAULTS_IN_WORDS and f"[default: {default}]" not in " ".join(entry[1].split()):
        yield f"the default of --{flag.name} in `{' '.join(path)}` is not {default}"


def faults_of_variables(ours: Path, real: Path, flags: list[Flag]) -> Iterator[str]:
    """Compares the client option values printed by `--debug`, which show the effect of defaults and variables."""

    def listed(programs: Path, **variables: str) -> set[str]:
        # Both tools print the list and then reject the invalid format.
        text = call(programs, ["etcdctl", "get", "k"], **{"ETCDCTL_DEBUG": "1", "ETCDCTL_WRITE_OUT": "x", **variables}).stderr
        return set(re.findall(r"^ETCDCTL_.*", text.replace("DEBUG=1", "DEBUG=true").replace("***", "x"), re.MULTILINE))

    check(len(listed(real)) == len(flags), "etcdctl does not list its options")
    for flag in flags:
        value = "false" if flag.default == "true" else "x:x" if flag.name == "user" else SAMPLES[flag.kind]
        variables = {f"ETCDCTL_{flag.name.upper().replace('-', '_')}": value}
        yield from (f"with {variables}, --debug is missing {it}" for it in listed(real, **variables) - listed(ours, **variables))


def compare_help(ours: Path, real: Path) -> None:
    rejected, ignored, all_examples = documented("refused"), documented("ignored"), examples()
    options = flags_in(call(real, ["etcdctl", "options"]).stdout)
    commands = [*walk(real, ["etcdctl"]), *walk(real, ["etcdutl"])]
    check(len(commands) > 50 and len(options) > 20, "failed to parse the help output")
    faults = [f"`{it}` is not rejected" for it in rejected if call(ours, it.split()).returncode != 4]
    faults += faults_of_variables(ours, real, options)
    hidden = set()
    for path, flags in commands:
        name = " ".join(path)
        if any(f"{name} ".startswith(f"{it} ") for it in rejected):
            continue
        shown = call(ours, [*path, "--help"])
        # With no arguments and a zero timeout, a command fails before it does anything.
        tried = call(ours, path, ETCDCTL_ENDPOINTS=":1", ETCDCTL_COMMAND_TIMEOUT="0s")
        if shown.returncode != 0 or "not supported" in tried.stderr:
            faults.append(f"`{name}` is missing")
        is_client = path[0] == "etcdctl"
        help_text = shown.stdout + (call(ours, ["etcdctl", "options"]).stdout if is_client else "")
        # Only test the global client options on one command at each nesting depth.
        for flag in flags + (options if name in ("etcdctl get", "etcdctl member list") else []):
            faults += faults_of_flag(ours, path, flag, help_text)
            hidden |= set() if re.search(rf"^ +(-\w, )?--{flag.name}(?![\w-])", help_text, re.MULTILINE) else {f"--{flag.name}"}
        faults += gaps_in_examples(" ".join(path[1:]), flags, all_examples) if is_client else []
    # Our help must hide exactly those flags that have no effect.
    listed = {*ignored, *(it.split()[-1].split("=")[0] for it in rejected if " --" in it)}
    faults += [f"{it} is either hidden or listed as ignored or refused, but not both" for it in hidden ^ listed]
    check(not faults, "\n".join(sorted(set(faults))))
