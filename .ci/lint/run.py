#!/usr/bin/env python3
"""Lints the Python, JavaScript, Go, Java and shell files, and type-checks those that are not tests.

The files in `exempt.txt` are skipped. A language's tools are only installed and run if it has files to check.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from itertools import groupby
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
EXEMPT = HERE / "exempt.txt"
# Only the files of this commit, release 0.3.0, may be exempt.
EXEMPT_COMMIT = "3cd613595"

LANGUAGES = {
    "python": {".py", ".pyi"},
    "javascript": {".js", ".mjs", ".cjs"},
    "go": {".go"},
    "java": {".java"},
    "shell": {".sh", ".bash"},
}
INTERPRETERS = {"python": rb"python[\d.]*", "shell": rb"(ba|da|k)?sh"}
TEST_PATH = re.compile(r"^interop/|(^|/)(tests?/|test_[^/]*$|conftest\.py$)|[._]test\.\w+$")

# A check takes paths relative to `ROOT`, and yields a report for each tool that fails.
type Check = Callable[[list[Path]], Iterator[str]]


def execute(*command: str | Path, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=cwd, capture_output=True, text=True, errors="replace", check=False)


def require(*command: str | Path, cwd: Path = ROOT) -> str:
    """Runs a command that the checks depend on, and returns its output. Exits if it fails."""
    done = execute(*command, cwd=cwd)
    if done.returncode != 0:
        sys.exit(f"lint: `{' '.join(map(str, command))}` failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def report(tool: str, *command: str | Path, cwd: Path = ROOT) -> Iterator[str]:
    """Runs a tool, and yields its output if it fails."""
    done = execute(*command, cwd=cwd)
    if done.returncode != 0:
        yield f"{tool} failed:\n{done.stdout}{done.stderr}"


def git_paths(subcommand: str, *arguments: str) -> set[Path]:
    return {Path(path) for path in require("git", subcommand, "-z", *arguments).split("\0") if path}


def language_of(path: Path) -> str | None:
    if path.suffix:
        return next((name for name, suffixes in LANGUAGES.items() if path.suffix in suffixes), None)
    with (ROOT / path).open("rb") as file:
        line = file.readline(200)
    return next((name for name, it in INTERPRETERS.items() if re.match(rb"#!.*[/ ]" + it + rb"\s", line)), None)


def without_tests(files: list[Path]) -> list[Path]:
    return [path for path in files if not TEST_PATH.search(path.as_posix())]


def by_directory(files: list[Path]) -> Iterator[tuple[Path, list[Path]]]:
    for directory, group in groupby(sorted(files, key=lambda it: it.parent), key=lambda it: it.parent):
        yield ROOT / directory, list(group)


def nearest(name: str, directory: Path) -> Path | None:
    """Finds a file in `directory` or one of its parents within the repository."""
    candidates = (it / name for it in (directory, *directory.parents) if it.is_relative_to(ROOT))
    return next((it for it in candidates if it.exists()), None)


def read_exempt() -> set[Path]:
    return {Path(line) for line in EXEMPT.read_text().splitlines() if line and not line.startswith("#")}


def check_exempt(exempt: set[Path], files: set[Path]) -> Iterator[str]:
    """Checks that the list of exempt files has no stale entries, and has not grown."""
    name = EXEMPT.relative_to(ROOT)
    for path in sorted(exempt - files):
        yield f"{name}: {path} does not exist; delete the line, or update it if the file has moved"
    # A shallow clone may not have the commit.
    if execute("git", "cat-file", "-e", f"{EXEMPT_COMMIT}^{{commit}}").returncode == 0:
        added = git_paths("diff", "--name-only", "--find-renames", "-l0", "--diff-filter=A", EXEMPT_COMMIT)
        for path in sorted(exempt & (added | git_paths("ls-files", "--others", "--exclude-standard"))):
            yield f"{name}: {path} is a new file, so it cannot be exempt; if it has only moved, stage it"


def check_python(files: list[Path]) -> Iterator[str]:
    tools = HERE / ".venv/bin"
    if not (tools / "pip").exists():
        require(sys.executable, "-m", "venv", tools.parent)
    install: list[str | Path] = [tools / "pip", "install", "--quiet", "--disable-pip-version-check", "--requirement"]
    require(*install, HERE / "requirements.txt")
    options: list[str | Path] = ["--no-cache", "--config", HERE / "ruff.toml"]
    yield from report("ruff check", tools / "ruff", "check", *options, *files)
    yield from report("ruff format", tools / "ruff", "format", "--diff", *options, *files)
    # Scripts import their siblings, and those in different directories may have the same module name.
    for directory, sources in by_directory(without_tests(files)):
        if requirements := nearest("requirements.txt", directory):
            require(*install, requirements)
        yield from report("mypy", tools / "mypy", "--config-file", HERE / "mypy.ini", *sources)


def check_javascript(files: list[Path]) -> Iterator[str]:
    if execute("npm", "ls", cwd=HERE).returncode != 0:
        require("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", cwd=HERE)
    tools = HERE / "node_modules/.bin"
    yield from report("eslint", tools / "eslint", "--config", HERE / "eslint.config.js", "--max-warnings=0", *files)
    sources = without_tests(files)
    if in_browser := [path for path in sources if "web" in path.parts]:
        yield from run_tsc(in_browser, "--lib", "esnext,dom")
    if in_node := [path for path in sources if "web" not in path.parts]:
        yield from run_tsc(in_node, "--lib", "esnext", "--types", "node", "--typeRoots", HERE / "node_modules/@types")


def run_tsc(files: list[Path], *environment: str | Path) -> Iterator[str]:
    options = ["--noEmit", "--allowJs", "--checkJs", "--strict", "--skipLibCheck", "--pretty", "false"]
    done = execute(HERE / "node_modules/.bin/tsc", *options, "--module", "preserve", *environment, *files)
    # tsc also checks imported files, which may be exempt. An error starts with `PATH(`, and its details are indented.
    errors = re.findall(r"^\S.*\n(?:[ \t].*\n)*", done.stdout, re.MULTILINE)
    exempt = read_exempt()
    relevant = [error for error in errors if Path(error.partition("(")[0]) not in exempt]
    if relevant or done.stderr or (done.returncode != 0 and not errors):
        yield f"tsc failed:\n{''.join(relevant)}{done.stderr}"


def check_go(files: list[Path]) -> Iterator[str]:
    formatted = execute("gofmt", "-d", *files)
    if formatted.returncode != 0 or formatted.stdout:
        yield f"gofmt failed:\n{formatted.stdout}{formatted.stderr}"
    for directory, group in by_directory(files):
        names = [path.name for path in group]
        # With `-json`, go vet only fails if the package does not compile.
        done = execute("go", "vet", "-json", *(["."] if nearest("go.mod", directory) else names), cwd=directory)
        if done.returncode != 0:
            yield f"go vet failed in {directory}:\n{done.stdout}{done.stderr}"
            continue
        # It checks the whole package, which may include exempt files.
        findings = [f"{at}: {text}\n" for at, text in vet_findings(done.stdout) if Path(at.split(":")[0]).name in names]
        if findings:
            yield f"go vet failed:\n{''.join(findings)}"


def vet_findings(output: str) -> Iterator[tuple[str, str]]:
    """Yields the position and message of each finding. The output has one JSON object per package."""
    while output := output.lstrip():
        packages, end = json.JSONDecoder().raw_decode(output)
        output = output[end:]
        for analyzers in packages.values():
            for findings in analyzers.values():
                yield from ((it["posn"], it["message"]) for it in findings)


def check_java(files: list[Path]) -> Iterator[str]:
    maven = ["mvn", "--batch-mode", "--quiet", "--file"]
    with tempfile.TemporaryDirectory() as scratch:
        classpath = Path(scratch, "classpath")
        require(*maven, HERE / "pom.xml", "dependency:build-classpath", f"-Dmdep.outputFile={classpath}")
        checkstyle = ["java", "-cp", classpath.read_text(), "com.puppycrawl.tools.checkstyle.Main"]
        yield from report("checkstyle", *checkstyle, "-c", HERE / "checkstyle.xml", *files)
        projects = set()
        for directory, sources in by_directory(without_tests(files)):
            if project := nearest("pom.xml", directory):
                projects.add(project)
            else:
                yield from report("javac", "javac", "-d", scratch, "-sourcepath", directory, *sources)
    for project in sorted(projects):
        yield from report("javac", *maven, project, "compile")


def check_shell(files: list[Path]) -> Iterator[str]:
    yield from report("shellcheck", "shellcheck", "--external-sources", *files)


CHECKS: dict[str, Check] = {
    "python": check_python,
    "javascript": check_javascript,
    "go": check_go,
    "java": check_java,
    "shell": check_shell,
}


def main() -> int:
    argparse.ArgumentParser(description=__doc__).parse_args()
    # Git lists a deleted file until the deletion is staged.
    files = {it for it in git_paths("ls-files", "--cached", "--others", "--exclude-standard") if (ROOT / it).is_file()}
    exempt = read_exempt()
    failures = list(check_exempt(exempt, files))
    languages = {path: language_of(path) for path in sorted(files - exempt)}
    for language, check in CHECKS.items():
        if selected := [path for path, it in languages.items() if it == language]:
            print(f"lint: {language} ({len(selected)})", flush=True)
            try:
                failures.extend(check(selected))
            except FileNotFoundError as error:
                failures.append(f"{error.filename} is missing; see 'Before you commit' in CONTRIBUTING.md")
    for failure in failures:
        print(f"\n{failure.rstrip()}")
    print("\nlint: failed" if failures else "lint: passed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
