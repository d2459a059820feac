"""Compares our reading of `zoo.cfg` files with that of `java.util.Properties`.

The files consist of invalid `server.N` lines, because the error for such a line quotes its value. They have no
`clientPort`, so a server never starts. The deliberate differences are those in `as_documented` and `expected`, which
docs/reference/zookeeper-compatibility.md lists.
"""

import ast
import codecs
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from harness import Lab, run

from .verdicts import ISOLATED, Dice, Verdict

type Settings = dict[str, str]

REJECTED = "rejected"
REWRITTEN = ", after applying the listed differences"
INVALID_SERVER = re.compile(r'invalid value ("(?:[^"\\]|\\.)*") for (server\..*?); expected server\.N', re.DOTALL)

BLANKS = [b"", b"", b"", b" ", b"\t", b"\f", b"  \t"]
SEPARATORS = [b"=", b"=", b":", b" ", b"\t", b"\f", b" = ", b" : ", b"\t=\f", b"==", b"=:", b" = =", b""]
KEYS = [b"server.a", b"server.b", b"server.c", b"server\\.a", b"server.\\u0062", b"server.a\\=b", b"server.c\\ d"]
KEYS += [b"server.\\:", b"\\ server.b", b"other"]
UNCLEAR_KEYS = [b"server.\xe9", "server.é".encode(), "\u00a0server.a".encode(), b"\\#server.a"]
PLAIN = [b"x", b"host", b"1", b" ", b"\t", b"=", b":", b"#", b" # note", b"!", b'"', b"'", b"${x}", b"/srv"]
ESCAPES = rb"\\ \\\\ \t \n \r \f \b \z \= \: \# \u0041 \u00e9 \u00A0 \u5c71 \u0020 \u005c \\u0041".split() + [b"\\ "]
NOT_ASCII = [it.encode() for it in "éà…山😀\u3000\u00a0\ufeff"] + [b"\xe9", b"\xa0", b"\x85", b"\x80", b"\xff", b"\v"]
DAMAGE = [*rb"\u12 \uZZZZ \users \u+041 \ud83d\ude00 \ud83d".split(), b"\0"]


class Generator(Dice):
    """Generates one file."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.endings = self.choice([[b"\n"], [b"\n"], [b"\r\n"], [b"\r"], [b"\n", b"\r\n", b"\r"]])

    def file(self) -> bytes:
        kinds = [self.setting, self.comment, self.blank, self.backslash]
        lines = [make() for make in self.choices(kinds, [12, 4, 2, 1], k=self.randint(1, 6))]
        # The directory is required, so it shows whether a byte order mark hides the first setting.
        text = b"".join(line + self.choice(self.endings) for line in [b"dataDir=data", *lines])
        return self.mostly([b""], [codecs.BOM_UTF8], 0.1) + (text.rstrip(b"\r\n") if self.chance(0.3) else text)

    def blank(self) -> bytes:
        return self.choice(BLANKS)

    def backslash(self) -> bytes:
        return self.blank() + b"\\"

    def text(self) -> bytes:
        groups = self.choices([PLAIN, ESCAPES, NOT_ASCII, DAMAGE], [50, 25, 25, 2], k=self.randrange(5))
        return b"".join(self.choice(it) for it in groups)

    def comment(self) -> bytes:
        start = self.choice([b"#", b"# ", b"!", b"#server.a=", b"# C:\\users"])
        return self.blank() + start + self.text() + self.mostly([b""], [b"\\"], 0.3)

    def setting(self) -> bytes:
        separator = self.choice(SEPARATORS)
        line = self.blank() + self.mostly(KEYS, UNCLEAR_KEYS, 0.02) + separator + (self.text() if separator else b"")
        while separator and self.chance(0.3):
            line += b"\\" + self.choice(self.endings) + self.blank() + self.choice([self.text, self.comment])()
        if self.chance(0.1):
            at = self.randrange(len(line))
            line = line[:at] + b"\\" + self.choice(self.endings) + self.blank() + line[at:]
        return line + self.mostly([b""], [b" ", b"\\", b"\\ "] if separator else [b" "], 0.15)


def as_documented(file: bytes) -> bytes:
    """Rewrites a file so that it means to Java what the compatibility page says that it means to us."""
    lines, is_continued, earlier = [], False, b""
    for line in file.removeprefix(codecs.BOM_UTF8).splitlines(keepends=True):
        if is_continued and re.match(rb"[ \t\f]*[\v\x85\xa0]", line):
            line = b" " + line.lstrip(b" \t\f\v\x85\xa0")
        is_comment = not earlier.strip(b" \t\f") and line.lstrip(b" \t\f").startswith((b"#", b"!"))
        if is_comment and is_continued:
            # A comment after a lone backslash is rejected, like a key that starts with the same character.
            line, is_comment = b"\\" + line.lstrip(b" \t\f"), False
        content = line.rstrip(b"\r\n")
        is_continued = not is_comment and (len(content) - len(content.rstrip(b"\\"))) % 2 == 1
        earlier = earlier + content[:-1] if is_continued else b""
        lines.append(line)
    return b"".join(lines)


def read_with_java(directory: Path, files: list[bytes]) -> list[list[tuple[str, str]] | None]:
    """Returns the settings of each file in their order, or `None` if Java rejects it."""
    for number, file in enumerate(files):
        (directory / str(number)).write_bytes(file)
    output = run("java", Path(__file__).with_name("ReadProperties.java"), *map(str, range(len(files))), cwd=directory)

    def setting(word: str) -> tuple[str, str]:
        key, value = (bytes.fromhex(it).decode("utf-16-be", "surrogatepass") for it in word.split("="))
        return key, value

    return [None if line == REJECTED else [setting(it) for it in line.split()] for line in output.splitlines()]


def read_with_ours(lab: Lab, directory: Path, file: bytes) -> Settings | str:
    """Returns the `server.N` settings. An error names only one, so each is cleared in turn to reveal the next."""
    settings: Settings = {}
    command: list[str | Path] = [lab.trimaran, "server", "--zookeeper-config=zoo.cfg"]
    while True:
        (directory / "zoo.cfg").write_bytes(file)
        done = subprocess.run(
            command, cwd=directory, env=os.environ | ISOLATED, capture_output=True, timeout=60, check=False
        )
        error = done.stderr.decode()
        if "clientPort is missing" in error:
            return settings
        if "cannot read zoo.cfg" in error:
            return REJECTED
        if not (found := INVALID_SERVER.search(error)) or found[2] in settings:
            return error
        literal = re.sub(r"\\u\{(\w+)\}|\\.", lambda it: f"\\U{it[1]:0>8}" if it[1] else it[0], found[1])
        settings[found[2]] = ast.literal_eval(literal)
        file += b"\n\n" + "".join(f"\\u{ord(it):04x}" for it in found[2]).encode() + b"=\n"


def expected(file: bytes, settings: list[tuple[str, str]] | None) -> tuple[str, Settings | str]:
    """Returns the kind of a file and its correct reading, given Java's reading of `as_documented(file)`."""
    is_rewritten = as_documented(file) != file
    if settings is None:
        return "rejected by both" + is_rewritten * REWRITTEN, REJECTED
    if b"\0" in file:
        return "listed difference: a null byte is rejected", REJECTED
    if any(re.search("[\ud800-\udfff\U00010000-\U0010ffff]", key + value) for key, value in settings):
        return "listed difference: a surrogate is rejected", REJECTED
    if any(not key.isascii() or key.startswith(("#", "!")) for key, _ in settings):
        return "listed difference: a key that is not ASCII, or looks like a comment, is rejected", REJECTED
    kind = "read by both" + is_rewritten * REWRITTEN
    return kind, {key: value for key, value in dict(settings).items() if key.startswith("server.") and value}


def compare(lab: Lab, seeds: range) -> Iterator[Verdict]:
    directory = lab.directory / "zoo.cfg.d"
    directory.mkdir()
    files = [Generator(seed).file() for seed in seeds]
    readings = read_with_java(directory, [as_documented(it) for it in files])
    for seed, file, settings in zip(seeds, files, readings, strict=True):
        kind, correct = expected(file, settings)
        yield Verdict(seed, file, kind, read_with_ours(lab, directory, file), correct)
