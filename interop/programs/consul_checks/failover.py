"""Patroni manages two PostgreSQL servers, and there are never two that accept writes.

Each runs on a host of its own, with a client that writes to it from there. Two things would hide a lock that expires
early, and are avoided: a replica is not promoted while it reaches the primary's Patroni, so each Patroni listens only
on its loopback; and a synchronous primary stops committing when its replica is promoted.
"""

from __future__ import annotations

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

# Patroni's defaults. It asks for a session of half its `ttl`, because a session lives twice its TTL. A primary that is
# cut off goes on committing for `loop_wait` + `retry_timeout`, which is longer than the TTL of the session.
TIMES = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}


def install(lab: Lab) -> None:
    patroni.install(lab, "consul")


class Database(patroni.Server):
    """One Patroni with its PostgreSQL on a host, and a client that tries to write to it all the time."""

    def __init__(self, servers: Servers, number: int) -> None:
        self.host = Host(servers, number)
        super().__init__(servers.cluster, f"pg{number}")
        # When each successful write began and ended.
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
        # Logs every request.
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
                # Only a primary can assign an id to a transaction.
                self.sql("SELECT txid_current()")
                self.commits.append((began, time.monotonic()))

    def wait_for_commits(self) -> None:
        count = len(self.commits)
        wait_for(f"commits on {self.name}", lambda: len(self.commits) >= count + 3)

    def wait_for_renewal(self) -> None:
        """Returns right after a renewal of the session, when a primary that loses its store will go on for longest."""
        renewals = lambda: self.process.output().count("PUT /v1/session/renew/") if self.process else 0
        before = renewals()
        wait_for("a renewal", lambda: renewals() > before)
        time.sleep(1)


def wait_for_roles(servers: Servers, primary: Database, replica: Database) -> None:
    """Waits until the replica streams, and each is the one healthy instance with the tag of its role."""
    streaming = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"
    wait_for(f"{replica.name} to stream", lambda: primary.sql(streaming) == replica.name)
    ports = lambda tag: [it["Service"]["Port"] for it in servers.get(f"health/service/{SCOPE}?passing&tag={tag}")]
    wait_for("the roles in the catalog", lambda: ports("primary") + ports("replica") == [primary.port, replica.port])


def fail_over(old: Database, new: Database) -> None:
    """Waits until `new` has taken over from `old`, which has lost its store, and checks that no writes overlap."""
    known = len(new.commits)
    new.wait_for_commits()
    wait_for(f"{old.name} to be a replica", lambda: old.sql("SELECT pg_is_in_recovery()") == "t")
    gap = new.commits[known][1] - old.commits[-1][0]
    check(gap > 0, f"both servers have accepted writes for {-gap:.1f} s")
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
            check(lock() == session and not second.commits, "the lock has moved")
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
    with step("the agent goes on, and the catalog has the new roles"):
        second.host.agent.process.signal(signal.SIGCONT)
        wait_for_roles(servers, first, second)
    with step("primary's host cut off and leader killed: it stops writing before the replica is promoted"):
        first.wait_for_renewal()
        first.host.cut_off()
        with servers.leader_killed():
            fail_over(first, second)
    with step("the two servers have never accepted writes in turns, apart from those three failovers"):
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
            # PostgreSQL is no descendant of Patroni.
            with contextlib.suppress(Failure):
                database.crash()
