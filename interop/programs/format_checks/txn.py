"""Runs the same `txn` scripts with our command and with the real etcdctl, and compares their effects.

Both talk to one Trimaran member, so only the clients can differ. The deliberate differences are `STRICTER`, the byte
order mark and lease comparisons, which docs/reference/etcd-compatibility.md lists.
"""

import base64
import os
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

from harness import Command, Lab, Member, encoded, real_etcd, wait_for

from .verdicts import ISOLATED, Dice, Verdict

INVALID_INPUT, BAD_ARGUMENTS = 3, 128
MARK = "\ufeff"
KEYS = ["a", "b", "m", "z", "a b", "a\u00a0z", "a\u2003z", "a\vz", "a\x85z"]
KEYS += ["山田\u3000太郎", "山田", "é", "it's", "#a)"]
STORE = {key.encode(): b"old" for key in KEYS}
VALUES = ["old", "old", "new", "", "x y", "x\u3000y", "x\u00a0"]
VALUES += ['say"hi"', "C:\\dir", "x\ny", "`x`", "$x", "😀", "=(1)"]
GAPS, OTHER_GAPS = [" ", " ", " ", "\t", "  ", " \f", "\r"], ["\u3000", "\u00a0", "\v", ""]
ESCAPES = [f"\\{it}" for it in (*'abfnrtv\\"', "x00", "xff", "101", "u00e9", "U0001f600")]
BAD_ESCAPES = [r"\q", r"\'", r"\x4", r"\400", r"\u12", r"\ud800", r"\U00110000"]
BAD_REQUESTS = ["put", "put a", "delete a", "PUT a b", "get a --bogus", "# a comment", "del a z --prefix"]
BAD_COMPARISONS = ['value("a")="old"', 'value(a) = "old"', "mod(\"a\") > '0'", 'size("a") = "1"', 'ver("a") = "x"', "a"]
# Lines that we reject, each with the section that it belongs in and our exit status.
STRICTER = [
    (0, 'version("a") >= "1"', INVALID_INPUT),
    (1, "put a b c", BAD_ARGUMENTS),
    *((1, it, INVALID_INPUT) for it in ('put a "x', "put a 'x", 'del "a', "put a caf\udce9", 'put "\udcff" x')),
]


class Script(NamedTuple):
    """`equivalent` is the script to give etcdctl, or the exit status with which we must reject `text`."""

    kind: str
    text: bytes
    equivalent: bytes | int


class Outcome(NamedTuple):
    """`output` is empty after a failure. `changes` has the new values, with `None` for a deleted key."""

    status: int
    output: bytes
    changes: dict[bytes, bytes | None]


class Generator(Dice):
    """Generates one script."""

    def gap(self) -> str:
        return self.mostly(GAPS, OTHER_GAPS, 0.03)

    def quoted(self, text: str) -> str:
        def escaped(letter: str) -> str:
            if letter not in '"\\\n' and self.chance(0.8):
                return letter
            spellings = [f"\\U{ord(letter):08x}", "".join(f"\\x{it:02x}" for it in letter.encode())]
            return self.choice([*spellings, "".join(f"\\{it:03o}" for it in letter.encode())])

        extra = self.mostly(ESCAPES, BAD_ESCAPES, 0.1) if self.chance(0.15) else ""
        return '"' + "".join(map(escaped, text)) + extra + '"'

    def word(self, text: str) -> str:
        spellings = [self.quoted(text)]
        if "\n" not in text:
            spellings += [text] * 2 if text and " " not in text else []
            spellings += [f"'{text}'"] if "'" not in text else []
        return self.choice(spellings)

    def request(self) -> str:
        key, end, value = self.word(self.choice(KEYS)), self.word(self.choice(KEYS)), self.word(self.choice(VALUES))
        usual = [["put", key, value]] * 4 + [["del", key]] * 4 + [["get", key], ["get", key, end]]
        usual += [["del", "--prefix", key], ["del", "--range", key, end], ["put", "--prev-kv", key, value]]
        verb, *words = self.mostly(usual, [it.split() for it in BAD_REQUESTS], 0.03)
        # A gap that does not end an argument could leave a quote unpaired, and `STRICTER` covers those.
        line = verb
        for word in words:
            has_quotes = {'"', "'"} & {*line, *word}
            line += (self.choice(GAPS) if has_quotes else self.gap()) + word
        return line

    def comparison(self) -> str:
        if self.chance(0.05):
            return self.choice(BAD_COMPARISONS)
        # Revisions differ between the two runs, so they are only compared with numbers below the first.
        numbers = [
            (it, self.choice(["0", "1", "-1", "+1", "01"])) for it in ("ver", "version", "c", "create", "m", "mod")
        ]
        target, value = self.choice(numbers + [(it, self.choice(VALUES)) for it in ("val", "value") * 3])
        key = self.choice([*KEYS, "missing"])
        key = self.mostly([self.quoted(key)], [f"`{key}`"], 0.1)
        sign = self.choice(["=", "=", "!=", "<", ">"])
        return f"{target}({key}){self.gap()}{sign}{self.gap()}{self.quoted(value)}" + self.mostly([""], [" # x"], 0.05)

    def script(self) -> Script:
        sections = [[self.comparison() for _ in range(self.choice([0, 0, 1, 1, 2]))]]
        sections += [[self.request() for _ in range(self.choice([1, 1, 2, 3]))] for _ in range(2)]
        ending, padding = self.choice(["\n", "\n", "\r\n"]), self.mostly([""], [" ", "\t", "\u3000", "\u00a0"], 0.2)
        cut = self.mostly([0], [1, 2], 0.04)

        def written() -> bytes:
            text = "".join(padding + line + padding + ending for it in sections for line in (*it, ""))
            return text[: len(text) - cut].encode(errors="surrogateescape")

        plain = written()
        match self.randrange(40):
            case 0:
                return Script("listed difference: a byte order mark", MARK.encode() + plain, plain)
            case 1:
                # No key has a lease, so each lease is 0, like the version of a missing key.
                rest = f'{self.choice(["=", "!=", "<"])} "{self.choice("01")}"\n'.encode()
                return Script(
                    "listed difference: a lease", b'lease("a") ' + rest + plain, b'ver("none") ' + rest + plain
                )
            case 2 | 3:
                # Nothing else in the script is wrong, so only this line can make it fail.
                section, line, status = self.choice(STRICTER)
                sections, cut = [[], ["put b new"], []], 0
                sections[section].append(line)
                return Script("listed difference: we reject it", written(), status)
            case _:
                return Script("", plain, plain)


def outcome(member: Member, client: Command, script: bytes) -> Outcome:
    """Runs a script against `STORE`, and then restores that."""
    command = [*client, f"--endpoints={member.url}", "txn"]
    done = subprocess.run(
        command, input=script, env=os.environ | ISOLATED, capture_output=True, timeout=60, check=False
    )
    rows = member.call("kv/range", key=encoded("\0"), range_end=encoded("\0")).get("kvs", [])
    store = {base64.b64decode(it["key"]): base64.b64decode(it.get("value", "")) for it in rows}
    if store != STORE or any(it["version"] != "1" for it in rows):
        fill(member)
    changes = {key: store.get(key) for key in STORE | store if store.get(key) != STORE.get(key)}
    return Outcome(done.returncode, done.stdout if done.returncode == 0 else b"", changes)


def fill(member: Member) -> None:
    member.call("kv/deleterange", key=encoded("\0"), range_end=encoded("\0"))
    member.call("kv/txn", success=[{"request_put": {"key": encoded(it), "value": encoded("old")}} for it in KEYS])


def compare(lab: Lab, seeds: range) -> Iterator[Verdict]:
    etcdctl, member = real_etcd() / "etcdctl", Member(lab, "txn")
    member.flags = [f"--initial-cluster=txn={member.peer_url}"]
    lab.start("txn", member.command(), ISOLATED)
    wait_for("the member to be healthy", member.is_healthy)
    fill(member)
    for seed in seeds:
        kind, text, equivalent = Generator(seed).script()
        is_stricter = isinstance(equivalent, int)
        expected = Outcome(equivalent, b"", {}) if is_stricter else outcome(member, [etcdctl], equivalent)
        kind = kind or f"exit status {expected.status} in both"
        yield Verdict(seed, text, kind, outcome(member, [lab.trimaran, "ctl"], text), expected)
