"""Builds the programs in `examples`, runs them while members are killed, and checks what each one claims.

The programs have the same input and output in every language, so most tests run all languages together on the same
keys. This also shows that their locks exclude each other. `--only TEST` runs a single test.
"""

import argparse
import base64
import collections
import contextlib
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

import harness
from harness import ROOT, Cluster, Command, Lab, check, encoded, run, step, wait_for

T = TypeVar("T")

SOURCES = ROOT / "examples"
LANGUAGES = ("go", "java", "python", "rust")
SMALL_JVM = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
WAIT_SECONDS = 120


def build(lab: Lab) -> None:
    run("go", "build", "-buildvcs=false", "-o", f"{lab.installed}/go/", "./...", cwd=SOURCES / "go")

    harness.apt_install({"default-jdk-headless": "javac", "maven": "mvn"})
    goals = ["compile", "dependency:copy-dependencies"]
    run("mvn", "--batch-mode", "--quiet", *goals, cwd=SOURCES / "java", env={"MAVEN_OPTS": " ".join(SMALL_JVM)})

    if not (lab.installed / "python").exists():
        run(sys.executable, "-m", "venv", lab.installed / "python")
    run(lab.installed / "python/bin/pip", "install", "--requirement", SOURCES / "python/requirements.txt")

    # Start from the workspace's lock file, so that the client is built with the dependencies that it is tested with.
    shutil.copy(ROOT / "Cargo.lock", SOURCES / "rust")
    run("cargo", "build", "--target-dir", lab.installed / "rust", cwd=SOURCES / "rust")


def command(lab: Lab, language: str, example: str) -> Command:
    classes = f"{SOURCES}/java/target/classes:{SOURCES}/java/target/dependency/*"
    commands: dict[str, Command] = {
        "go": [lab.installed / "go" / example],
        "java": ["java", *SMALL_JVM, "-cp", classes, f"examples.{example.title()}"],
        "python": [lab.installed / "python/bin/python", "-B", "-u", SOURCES / f"python/{example}.py"],
        "rust": [lab.installed / "rust/debug" / example],
    }
    return commands[language]


class Program:
    """A running example."""

    def __init__(self, cluster: Cluster, language: str, example: str, *arguments: str, suffix: str = "") -> None:
        self.language, self.name = language, f"{language}-{example}{suffix}"
        endpoints = {"TRIMARAN_ENDPOINTS": ",".join(member.address for member in cluster.members)}
        words = [*command(cluster.lab, language, example), *arguments]
        self.process = cluster.lab.start(self.name, words, endpoints, stdin=subprocess.PIPE)

    def send(self, line: str) -> None:
        assert self.process.child.stdin
        # A program that has noticed the loss of its lock may already have exited.
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.child.stdin.fileno(), f"{line}\n".encode())

    def find(self, pattern: str) -> list[str]:
        """Returns the output lines that match `pattern`, or their first group if it has one."""
        return re.findall(f"^{pattern}$", self.process.output(), re.MULTILINE)

    def expect(self, pattern: str, after: int = 0) -> None:
        """Waits until more than `after` lines match `pattern`."""

        def printed() -> bool:
            return len(self.find(pattern)) > after

        wait(f"{self.name} to print `{pattern}`", lambda: printed() or not self.process.is_running())
        check(printed(), f"{self.name} exited without printing `{pattern}`")

    def expect_another(self, pattern: str) -> None:
        self.expect(pattern, after=len(self.find(pattern)))

    def finish(self) -> int:
        """Closes the program's input, and returns its exit status."""
        assert self.process.child.stdin
        self.process.child.stdin.close()
        return self.process.child.wait(WAIT_SECONDS)

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self.process.signal(signal.SIGSTOP)
        yield
        self.process.signal(signal.SIGCONT)


def wait(what: str, probe: Callable[[], T | None]) -> T:
    return wait_for(what, probe, WAIT_SECONDS)


def trimaran(cluster: Cluster, *arguments: str) -> str:
    return run(cluster.lab.trimaran, f"--endpoints={cluster.endpoints()}", "--command-timeout=30s", *arguments)


def value(cluster: Cluster, key: str) -> str:
    return trimaran(cluster, "get", key, "--print-value-only").strip()


def failovers(cluster: Cluster) -> Iterator[None]:
    """Kills the leader and then each other member, so that every connection breaks. Yields while one is down."""
    leader = cluster.leader()
    for member in sorted(cluster.members, key=lambda it: it is not leader):
        member.kill()
        yield
        cluster.start()


def test_config(cluster: Cluster) -> None:
    def put(key: str, text: object) -> None:
        trimaran(cluster, "put", f"config/{key}", str(text))

    put("count", 0)
    put("old", "x")
    watchers = [Program(cluster, language, "config") for language in LANGUAGES]
    with step("config: every watcher sees every update once and in order while members are killed"):
        for watcher in watchers:
            watcher.expect(r"revision \d+: config/count=0 config/old=x")
        last = 0
        for _ in failovers(cluster):
            for last in range(last + 1, last + 11):
                put("count", last)
        trimaran(cluster, "del", "config/count")
        for watcher in watchers:
            watcher.expect(r"revision \d+: config/old=x")
            seen = [int(count) for count in watcher.find(r"revision \d+: config/count=(\d+) .*")]
            check(seen == list(range(last + 1)), f"{watcher.name} saw {seen}")

    with step("config: a watcher whose history was compacted reloads, drops deleted keys and keeps watching"):
        with contextlib.ExitStack() as pauses:
            for watcher in watchers:
                pauses.enter_context(watcher.paused())
            # Break the watch streams, or the changes would be waiting in the watchers' sockets.
            list(failovers(cluster))
            trimaran(cluster, "del", "config/old")
            put("new", 1)
            put("new", 2)
            revision = cluster.leader().call("kv/range", key=encoded("config/new"))["header"]["revision"]
            trimaran(cluster, "ctl", "compaction", revision)
            # A linearizable read makes each member apply the compaction.
            for member in cluster.members:
                member.call("kv/range", key=encoded("config/new"))
        for watcher in watchers:
            watcher.expect("history was compacted; reloading")
            watcher.expect(r"revision \d+: config/new=2")
        put("new", 3)
        for watcher in watchers:
            watcher.expect(r"revision \d+: config/new=3")


def test_lock(cluster: Cluster) -> None:
    acquired = r"acquired the lock with token (\d+)"
    waiting = [Program(cluster, language, "lock", suffix=suffix) for suffix in "12" for language in LANGUAGES]
    tokens: list[int] = []

    def next_holder() -> Program:
        check(all(it.process.is_running() for it in waiting), "a waiter has exited")
        holder, *others = wait("a holder", lambda: [it for it in waiting if it.find(acquired)])
        check(not others, f"{holder.name} shares the lock with {[it.name for it in others]}")
        waiting.remove(holder)
        tokens.append(int(holder.find(acquired)[0]))
        return holder

    def queue() -> list[str]:
        return trimaran(cluster, "get", "--prefix", "locks/report/", "--keys-only").split()

    with step("lock: the holder and the waiters keep their keys while members are killed"):
        before = wait("everyone to queue", lambda: keys if len(keys := queue()) == len(waiting) else None)
        holder = next_holder()
        list(failovers(cluster))
        wait("the same keys in the queue", lambda: queue() == before)
        check(not any(it.find(acquired) for it in waiting), f"{holder.name} does not hold the lock alone")

    with step("lock: tokens increase, a holder writes during a failover, and a paused holder loses the lock"):
        # In each language, the first holder is paused until its lease expires, and the second one writes.
        stale: dict[str, Program] = {}
        while True:
            if holder.language not in stale:
                holder.process.signal(signal.SIGSTOP)
                stale[holder.language] = holder
            else:
                cluster.kill_leader()
                holder.send(holder.name)
                check(holder.finish() == 0, f"{holder.name} failed")
                check(value(cluster, "report") == holder.name, f"{holder.name} did not write the report")
                cluster.start()
            if not waiting:
                break
            holder = next_holder()
        check(tokens == sorted(set(tokens)), f"the tokens do not increase: {tokens}")
        for program in stale.values():
            program.send("stale")
            program.process.signal(signal.SIGCONT)
            check(program.finish() != 0 and program.find(".*the lock was lost.*"), f"{program.name} saw no loss")
        check(value(cluster, "report") == holder.name, "a stale holder overwrote the report")


def history(cluster: Cluster, key: str) -> list[str]:
    """Returns all values that a key has had, oldest first."""
    member, values, revision = cluster.leader(), [], 0
    while found := member.call("kv/range", key=encoded(key), revision=revision).get("kvs"):
        values.append(base64.b64decode(found[0]["value"]).decode())
        if found[0]["version"] == "1":
            break
        revision = int(found[0]["mod_revision"]) - 1
    return values[::-1]


def test_election(cluster: Cluster) -> None:
    candidates = {language: Program(cluster, language, "election", language) for language in LANGUAGES}

    def queue() -> list[str]:
        return trimaran(cluster, "get", "--prefix", "scheduler/", "--print-value-only", "--sort-by=CREATE").split()

    def working_leader() -> Program:
        """Waits until the first candidate in the queue has written its status."""

        def probe() -> Program | None:
            name = value(cluster, "scheduler-status").partition(" ")[0]
            return candidates[name] if queue()[:1] == [name] else None

        return wait("a leader to write its status", probe)

    with step("election: each leader survives a failover, is replaced while paused, and then campaigns again"):
        untested = set(LANGUAGES)
        while untested:
            wait("everyone to campaign", lambda: sorted(queue()) == sorted(LANGUAGES))
            leader = working_leader()
            term = value(cluster, "scheduler-status")
            for _ in failovers(cluster):
                writes = len(history(cluster, "scheduler-status"))
                wait("another write", lambda: len(history(cluster, "scheduler-status")) > writes)
            check(value(cluster, "scheduler-status") == term, f"{leader.name} was replaced during a failover")
            losses = len(leader.find("not the leader: .*"))
            with leader.paused():
                wait("another leader", lambda: working_leader() is not leader)
            leader.expect("not the leader: .*", after=losses)
            if leader.language in untested:
                untested.remove(leader.language)
            else:
                check(len(set(history(cluster, "scheduler-status"))) < 20, f"{untested} never became the leader")

    with step("election: an interrupted leader resigns before it exits"):
        wait("everyone to campaign", lambda: sorted(queue()) == sorted(LANGUAGES))
        for _ in LANGUAGES:
            leader = working_leader()
            leader.process.signal(signal.SIGINT)
            leader.finish()
            check(leader.language not in queue(), f"{leader.name} did not resign")

    with step("election: no leader wrote after its successor's first write"):
        terms = [status.split() for status, _ in itertools.groupby(history(cluster, "scheduler-status"))]
        tokens = [int(token) for _, token in terms]
        check(tokens == sorted(set(tokens)), f"the terms overlap: {terms}")


def test_fencing(cluster: Cluster) -> None:
    """Checks that the condition on each write stops a stale holder.

    A client can detect an expired lease with a local timer, and then never sends the write. This test therefore
    deletes the holder's key and leaves its lease alive.
    """
    for language in LANGUAGES:
        with step(f"fencing: the cluster rejects the write of a stale lock holder in {language}"):
            trimaran(cluster, "del", "--prefix", "locks/report/")
            trimaran(cluster, "put", "report", "successor")
            holder = Program(cluster, language, "lock", suffix="-fenced")
            holder.expect("type the report and press Enter")
            trimaran(cluster, "del", "--prefix", "locks/report/")
            holder.send("stale")
            status = holder.finish()
            check(value(cluster, "report") == "successor", f"{holder.name} wrote without the lock")
            check(status != 0 and holder.find(".*the lock was lost.*"), f"{holder.name} saw no loss")

        with step(f"fencing: the cluster rejects the write of a deposed leader in {language}"):
            trimaran(cluster, "del", "--prefix", "scheduler")
            leader = Program(cluster, language, "election", language, suffix="-fenced")
            term = wait("the leader's first write", lambda: value(cluster, "scheduler-status"))
            # The Rust client also watches its key. Pause the leader until its next write is due, so that it sends
            # the write before it can react to the deletion.
            with leader.paused():
                trimaran(cluster, "del", "--prefix", "scheduler/")
                trimaran(cluster, "del", "scheduler-status")
                time.sleep(1.5)
            wait("another write", lambda: value(cluster, "scheduler-status"))
            check(term not in history(cluster, "scheduler-status"), f"{leader.name} wrote after it was deposed")
            leader.expect("not the leader: .*")
            leader.process.signal(signal.SIGINT)
            leader.finish()


def test_reads(cluster: Cluster) -> None:
    adaptive = "linearizable<200ms,eventual"
    readers = [Program(cluster, language, "reads") for language in LANGUAGES]

    def expect_every_level() -> None:
        for reader in readers:
            reader.expect_another(r"write: revision \d+")
        for level, served in {"session": "session", "bounded=1s": "bounded=1s", adaptive: "linearizable"}.items():
            counts = [len(reader.find(rf"{level}: revision \d+, served as {served}")) for reader in readers]
            for reader, count in zip(readers, counts, strict=True):
                reader.expect(rf"{level}: revision \d+, served as {served}", after=count)

    with step("reads: every level is served before and after the leader is killed"):
        expect_every_level()
        lagging = cluster.kill_leader()
        expect_every_level()

    with step("reads: a lagging member without a quorum serves only the eventual fallback"):
        for member in cluster.running():
            member.kill()
        lagging.start()
        for reader in readers:
            reader.expect_another(rf"{adaptive}: revision \d+, served as eventual")
            stale = int(reader.find(rf"{adaptive}: revision (\d+), served as eventual")[-1])
            check(stale < int(reader.find(r"write: revision (\d+)")[-1]), f"{lagging.name} is not behind")
        # The member is known to answer now, so these failures are not just failed connections.
        counts = {(it, level): len(it.find(f"{level}: .*")) for it in readers for level in ("session", "bounded=1s")}
        for (reader, level), count in counts.items():
            reader.expect(f"{level}: .*", after=count)
            outcomes = reader.find(f"{level}: (.*)")[count:]
            check(all(it.startswith("failed: ") for it in outcomes), f"{reader.name} read at {level}: {outcomes}")
        cluster.start()
        expect_every_level()

    with step("reads: no session read was older than a write or read of its session"):
        for reader in readers:
            newest = 0
            for line in reader.find(r"\S+: revision \d+.*"):
                revision = int(line.split()[2].rstrip(","))
                check(revision >= newest or not line.startswith("session:"), f"{reader.name}: {line} < {newest}")
                newest = max(newest, revision)


def test_shards(cluster: Cluster) -> None:
    trimaran(cluster, "keyspace", "create", "shop", "--shards=4", "--partition=/:2")
    writers = [Program(cluster, language, "shards") for language in LANGUAGES]
    numbers = itertools.count()
    expected: collections.Counter[str] = collections.Counter()

    def send_orders() -> None:
        """Sends each writer orders of its own, twice each, for customers that all writers share."""
        for number in itertools.islice(numbers, 40):
            customer = f"c{number % 8}"
            for writer in writers:
                expected[customer] += 1
                for _ in range(2):
                    writer.send(f"{customer} {writer.language}-{number}")

    with step("shards: every order is counted exactly once while members are killed"):
        send_orders()
        for writer in writers:
            writer.expect("recorded .*")
        for member in [cluster.leader(), *cluster.members]:
            send_orders()
            member.kill()
            cluster.start()
        for writer in writers:
            writer.expect("recorded .*", after=2 * expected.total() // len(writers) - 1)
        for writer in writers:
            check(writer.finish() == 0, f"{writer.name} failed")
            counts = sorted(f"customers/{customer}/count={count}" for customer, count in expected.items())
            check(writer.find("customers/.*") == counts, f"{writer.name} did not print {counts}")
        keys = trimaran(cluster, "--keyspace=shop", "get", "--prefix", "customers/", "--keys-only").split()
        check(sum("/orders/" in key for key in keys) == expected.total(), "an order is missing")


TESTS = {
    "config": test_config,
    "lock": test_lock,
    "election": test_election,
    "fencing": test_fencing,
    "reads": test_reads,
    "shards": test_shards,
}


def test(lab: Lab) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=TESTS, action="append")
    chosen = parser.parse_args(sys.argv[2:]).only or TESTS
    # A shell ignores SIGINT in background jobs, and the examples would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    with step("the examples build"):
        build(lab)
    cluster = Cluster(lab)
    for name in chosen:
        cluster.start()
        TESTS[name](cluster)
        lab.kill_all()


if __name__ == "__main__":
    harness.main("examples", test)
