"""Tests that two PostgreSQL servers managed by Patroni never accept writes at the same time.

Each server runs on its own host, along with a client that writes to it. The setup avoids two safeguards that would mask
a lock that expires too early. First, a replica is not promoted while it can reach the primary's Patroni, so each
Patroni only listens on loopback. Second, a synchronous primary stops committing when its replica is promoted, so
replication is asynchronous.
"""

import contextlib
import itertools
import pwd
import signal
import subprocess
import threading
import time
from typing import Any

import patroni
from harness import Cluster, Failure, Lab, check, run, step, wait_for
from patroni import SCOPE, postgres_programs

from .machines import Host
from .servers import Servers

# The Patroni defaults. Patroni requests a session TTL of half its `ttl`, because a session lasts for twice its TTL. A
# partitioned primary keeps committing for `loop_wait` + `retry_timeout`, which is longer than the session TTL.
TIMES = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}


def install(lab: Lab) -> None:
    patroni.install(lab, "consul")


class Database(patroni.Server):
    """A Patroni and PostgreSQL server on one host, with a client that continuously tries to write to it."""

    def __init__(self, servers: Servers, number: int) -> None:
        self.host = Host(servers, number)
        super().__init__(servers.cluster, f"pg{number}")
        # The start and end time of each successful write.
        self.commits: list[tuple[float, float]] = []
        self.done = threading.Event()
        threading.Thread(target=self.write, daemon=True).start()

    def configuration(self, store: Cluster) -> dict[str, Any]:
        settings = super().configuration(store)
        del settings["etcd3"]
        settings["consul"] = {"host": "127.0.0.1:8500", "register_service": True}
        settings["bootstrap"]["dcs"] = {**TIMES, "postgresql": {"use_pg_rewind": True}}
        settings["postgresql"] |= {
            "listen": f"127.0.0.1,{self.host.address}:{self.port}",
            "connect_address": f"{self.host.address}:{self.port}",
            "pg_hba": ["host all all all trust", "host replication all all trust"],
        }
        # Log every request.
        settings["log"] = {"loggers": {"urllib3": "DEBUG"}}
        return settings

    def start(self) -> None:
        owner = pwd.getpwnam("postgres")
        enter = [*self.host.enter, f"--setuid={owner.pw_uid}", f"--setgid={owner.pw_gid}"]
        command = [*enter, self.lab.directory / "venv/bin/python", "-m", "patroni", "patroni.yml"]
        self.process = self.lab.start(self.name, command, {"HOME": str(self.home)}, cwd=self.home)

    def sql(self, statement: str) -> str:
        url = f"postgresql://postgres@127.0.0.1:{self.port}/postgres?connect_timeout=10"
        return run(*self.host.enter, postgres_programs() / "psql", "-XAt", "-c", statement, url, timeout=60).strip()

    def write(self) -> None:
        while not self.done.wait(0.3):
            began = time.monotonic()
            with contextlib.suppress(Failure, subprocess.TimeoutExpired):
                # Only a primary can assign a transaction ID.
                self.sql("SELECT txid_current()")
                self.commits.append((began, time.monotonic()))

    def wait_for_commits(self) -> None:
        count = len(self.commits)
        wait_for(f"commits on {self.name}", lambda: len(self.commits) >= count + 3)

    def wait_for_renewal(self) -> None:
        """Returns right after a session renewal, when a partitioned primary would keep writing the longest."""
        renewals = lambda: self.process.output().count("PUT /v1/session/renew/") if self.process else 0
        before = renewals()
        wait_for("a renewal", lambda: renewals() > before)
        time.sleep(1)


def wait_for_roles(servers: Servers, primary: Database, replica: Database) -> None:
    """Waits until the replica is streaming, and each server is the only healthy instance tagged with its role."""
    streaming = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"
    wait_for(f"{replica.name} to stream", lambda: primary.sql(streaming) == replica.name)
    ports = lambda tag: [it["Service"]["Port"] for it in servers.get(f"health/service/{SCOPE}?passing&tag={tag}")]
    wait_for("the roles in the catalog", lambda: ports("primary") + ports("replica") == [primary.port, replica.port])


def fail_over(old: Database, new: Database) -> None:
    """Waits until `new` replaces `old`, which has lost its store, and checks that their writes do not overlap."""
    known = len(new.commits)
    new.wait_for_commits()
    wait_for(f"{old.name} to be a replica", lambda: old.sql("SELECT pg_is_in_recovery()") == "t")
    gap = new.commits[known][1] - old.commits[-1][0]
    check(gap > 0, f"both servers accepted writes for {-gap:.1f} s")
    print(f"        {gap:.0f} s between the last write on {old.name} and the first on {new.name}")


def scenario(servers: Servers, first: Database, second: Database) -> None:
    lock = lambda: servers.get(f"kv/service/{SCOPE}/leader")[0]["Session"]
    with step("Patroni starts a primary and a replica, and registers them with their roles"):
        first.start()
        wait_for("the first primary", lambda: first.commits)
        second.start()
        wait_for_roles(servers, first, second)
    with step("leader killed: the primary keeps its lock"):
        session = lock()
        with servers.leader_killed():
            servers.outlast_session(TIMES["ttl"] // 2)
            check(lock() == session and not second.commits, "the lock moved")
            first.wait_for_commits()
    with step("primary's host cut off: it stops writing before the replica is promoted"):
        first.wait_for_renewal()
        first.host.cut_off()
        fail_over(first, second)
    with step("the host returns with a replica, and the catalog has the new roles"):
        first.host.reconnect()
        wait_for_roles(servers, second, first)
    with step("primary's agent frozen: it stops writing before the replica is promoted"):
        second.wait_for_renewal()
        second.host.agent.process.signal(signal.SIGSTOP)
        fail_over(second, first)
    with step("the agent resumes, and the catalog has the new roles"):
        second.host.agent.process.signal(signal.SIGCONT)
        wait_for_roles(servers, first, second)
    with step("primary's host cut off and leader killed: it stops writing before the replica is promoted"):
        first.wait_for_renewal()
        first.host.cut_off()
        with servers.leader_killed():
            fail_over(first, second)
    with step("the writer only changed during those three failovers"):
        writers = [name for _, name in sorted((end, it.name) for it in (first, second) for _, end in it.commits)]
        terms = [name for name, _ in itertools.groupby(writers)]
        check(terms == [first.name, second.name] * 2, f"writes were accepted by {terms}")


def test(servers: Servers) -> None:
    install(servers.lab)
    databases = [Database(servers, number) for number in (1, 2)]
    try:
        scenario(servers, *databases)
    finally:
        for database in databases:
            database.done.set()
            # PostgreSQL is not a child process of Patroni, so it must be stopped separately.
            with contextlib.suppress(Failure):
                database.crash()
