"""Patroni manages two PostgreSQL servers, and there are never two that accept writes.

Each Patroni reaches the store, and is reached by the other, through a relay; pausing the relay cuts it off. Two things
would hide a lock that expires early, and are avoided: a replica is not promoted while it reaches the primary's Patroni,
and a synchronous primary stops committing when its replica is promoted.
"""

from __future__ import annotations

import contextlib
import signal
import subprocess
import threading
import time
from typing import Any

import patroni
from harness import Cluster, Failure, check, free_port, step, wait_for
from patroni import SCOPE, sql

from .servers import Servers
from .tools import start_haproxy

# Patroni's defaults. It asks for a session of half its `ttl`, because a session lives twice its TTL. A primary that is
# cut off goes on committing for `loop_wait` + `retry_timeout`, which is longer than the TTL of the session.
TIMES = {"ttl": 30, "loop_wait": 10, "retry_timeout": 10}
RELAY = """
defaults
  timeout connect 1h
  timeout client 1h
  timeout server 1h
listen store
  bind {}
  server proxy {}
listen api
  bind {}
  server patroni {}
"""


class Database(patroni.Server):
    """One Patroni with its PostgreSQL and its relay, and a client that tries to write to it all the time."""

    def __init__(self, servers: Servers, name: str) -> None:
        self.relayed_store, self.relayed_api = (f"127.0.0.1:{free_port()}" for _ in range(2))
        super().__init__(servers.cluster, name)
        routes = RELAY.format(self.relayed_store, servers.address, self.relayed_api, self.api)
        self.relay = start_haproxy(self.lab, f"{name}-relay", routes)
        # When each successful write began and ended.
        self.commits: list[tuple[float, float]] = []
        self.done = threading.Event()
        threading.Thread(target=self.write, daemon=True).start()

    def configuration(self, store: Cluster) -> dict[str, Any]:
        settings = super().configuration(store)
        del settings["etcd3"]
        settings["consul"] = {"host": self.relayed_store, "register_service": True}
        settings["restapi"]["connect_address"] = self.relayed_api
        settings["bootstrap"]["dcs"] = {**TIMES, "postgresql": {"use_pg_rewind": True}}
        # Logs every request.
        settings["log"] = {"loggers": {"urllib3": "DEBUG"}}
        return settings

    def write(self) -> None:
        while not self.done.wait(0.3):
            began = time.monotonic()
            with contextlib.suppress(Failure, subprocess.TimeoutExpired):
                # Only a primary can assign an id to a transaction.
                sql([self], "SELECT txid_current()")
                self.commits.append((began, time.monotonic()))

    def wait_for_commits(self) -> None:
        count = len(self.commits)
        wait_for(f"commits on {self.name}", lambda: len(self.commits) >= count + 3)

    def cut_off(self) -> None:
        """Pauses the relay right after a renewal of the session, when the primary will go on for longest."""
        renewals = lambda: self.process.output().count("PUT /v1/session/renew/") if self.process else 0
        before = renewals()
        wait_for("a renewal", lambda: renewals() > before)
        time.sleep(1)
        self.relay.child.send_signal(signal.SIGSTOP)

    def reconnect(self) -> None:
        self.relay.child.send_signal(signal.SIGCONT)


def wait_for_roles(servers: Servers, primary: Database, replica: Database) -> None:
    """Waits until the replica streams, and each is the one healthy instance with the tag of its role."""
    streaming = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'"
    wait_for(f"{replica.name} to stream", lambda: sql([primary], streaming) == replica.name)
    ports = lambda tag: [it["Service"]["Port"] for it in servers.get(f"health/service/{SCOPE}?passing&tag={tag}")]
    wait_for("the roles in the catalog", lambda: ports("primary") + ports("replica") == [primary.port, replica.port])


def fail_over(old: Database, new: Database) -> None:
    """Waits until `new` has taken over from `old`, which is cut off, and checks that their writes do not overlap."""
    known = len(new.commits)
    new.wait_for_commits()
    wait_for(f"{old.name} to be a replica", lambda: sql([old], "SELECT pg_is_in_recovery()") == "t")
    gap = new.commits[known][1] - old.commits[-1][0]
    check(gap > 0, f"both servers have accepted writes for {-gap:.1f} s")
    print(f"        {gap:.0f} s between the last write on {old.name} and the first on {new.name}")


def scenario(servers: Servers, first: Database, second: Database) -> None:
    lock = lambda: servers.get(f"kv/service/{SCOPE}/leader")[0]["Session"]
    with step("Patroni starts a primary and a replica, and registers them with their roles"):
        first.start()
        wait_for("the first primary", first.is_primary)
        second.start()
        wait_for_roles(servers, first, second)
    with step("leader killed: the primary keeps its lock"):
        session = lock()
        with servers.leader_killed():
            servers.outlast_session(TIMES["ttl"] // 2)
            check(lock() == session and not second.commits, "the lock has moved")
            first.wait_for_commits()
    with step("primary cut off: it stops writing before the replica is promoted"):
        first.cut_off()
        fail_over(first, second)
    with step("the old primary returns as a replica, and the catalog has the new roles"):
        first.reconnect()
        wait_for_roles(servers, second, first)
    with step("primary cut off and leader killed: it stops writing before the replica is promoted"):
        second.cut_off()
        with servers.leader_killed():
            fail_over(second, first)


def test(servers: Servers) -> None:
    patroni.install(servers.lab, "consul")
    databases = [Database(servers, name) for name in ("pg1", "pg2")]
    try:
        scenario(servers, *databases)
    finally:
        for database in databases:
            database.done.set()
            # PostgreSQL is no descendant of Patroni.
            with contextlib.suppress(Failure):
                database.crash()
