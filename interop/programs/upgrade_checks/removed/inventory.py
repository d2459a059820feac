"""Finds what this release removes by comparing the two binaries, so that the upgrade guide cannot miss a removal."""

import re
from collections.abc import Iterator

from harness import ROOT, Lab, check, fetch, free_port, run

from ..cluster import Release, Releases
from .members import Members, attempt

# The flags that this release removes, each with its command, as in `server --name`.
REMOVED_FLAGS: set[str] = set()


def documented_flags(release: Release, path: list[str]) -> Iterator[tuple[list[str], set[str]]]:
    """Walks the help text, and yields each command with its flags."""
    text = run(release.trimaran, *path, "--help").partition("\nExamples:")[0]
    yield path, set(re.findall(r"^ {2,6}(?:-\w, )?(--[a-z0-9-]+)", text, re.MULTILINE))
    if "COMMAND" in re.search(r"Usage:.*", text)[0].partition(" -- ")[0].partition("[-- ")[0]:
        for name in re.findall(r"^  ([a-z][a-z-]+)  +\S", text, re.MULTILINE):
            yield from documented_flags(release, [*path, name]) if name != "help" else ()


def check_commands(_: Lab, releases: Releases) -> None:
    """Checks that `REMOVED_FLAGS` is complete, and that the guide covers it."""
    new = releases.new.trimaran
    missing = set()
    commands = list(documented_flags(releases.old, []))
    check(len(commands) > 100, f"only found these commands: {commands}")
    for path, flags in commands:
        for flag in flags - set(re.findall(r"--[a-z0-9-]+", run(new, *path, "--help"))):
            # The second flag keeps the command from running if the first one is accepted.
            is_unknown = f"unexpected argument '{flag}'" in attempt(new, *path, flag, "--no-such-flag")[1]
            if is_unknown or path == ["server"]:
                missing.add(" ".join([*path, flag]))
    check(missing == REMOVED_FLAGS, f"the list of removed flags is wrong about {missing ^ REMOVED_FLAGS}")
    guide = (ROOT / "docs/operate/upgrade.md").read_text()
    for line in REMOVED_FLAGS:
        check(line.split()[-1] in guide, f"the upgrade guide does not mention `{line}`")


def exported_metrics(cluster: Members, release: Release) -> set[str]:
    """Returns the type of each metric, and the names of its labels."""
    consul = f"--listen-consul-urls=http://127.0.0.1:{free_port()}"
    with cluster.running(release, lambda it: [it.zookeeper_flag(), consul, "--open"]):
        cluster.command(release, "put key value")
        cluster.command(release, "get key")
        text = fetch(f"{cluster.all[0].url}/metrics")
    found = set(re.findall(r"^# TYPE (.*)", text, re.MULTILINE))
    for name, labels in re.findall(r"^(\w+)\{(.*)\}", text, re.MULTILINE):
        found |= {f"{name}{{{label}}}" for label in re.findall(r'(\w+)="(?:[^"\\]|\\.)*"', labels)}
    return found


def check_metrics(lab: Lab, releases: Releases) -> None:
    cluster = Members(lab, "measured", 1)
    old = exported_metrics(cluster, releases.old)
    check(len(old) > 100, f"only found these metrics: {old}")
    missing = old - exported_metrics(cluster, releases.new)
    check(not missing, f"the new release does not export {sorted(missing)}")
