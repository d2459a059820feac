"""Tests Patroni with three PostgreSQL servers over the JSON gateway, while the store's leader is killed.

A client inserts rows continuously. Replication is synchronous, so every committed row must survive.
"""

import base64
import contextlib
import itertools
import json
import os
import shutil
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import harness
from harness import Cluster, Failure, Lab, Process, check, fetch, free_port, run, step, wait_for

SCOPE, PREFIX, PASSWORD = "demo", "/service/", "secret"
TTL_SECONDS = 30

# PostgreSQL refuses to run as root.
OWNER: dict[str, Any] = {"user": "postgres", "group": "postgres", "extra_groups": []} if os.getuid() == 0 else {}


def install(lab: Lab, store: str = "etcd3") -> None:
    """Installs Patroni with its client for `store`, and copies it to a directory that the postgres user can read."""
    harness.apt_install({"postgresql": "pg_ctlcluster"})
    venv = lab.installed / "venv"
    if not (venv / "bin/patroni").exists():
        print("installing patroni", flush=True)
        if not any(Path("/usr/lib").glob("python3*/ensurepip")):
            harness.apt_install({"python3-venv": "ensurepip"})
        run("/usr/bin/python3", "-m", "venv", venv)
        run(venv / "bin/pip", "install", f"patroni[{store},psycopg3]")
    shutil.copytree(venv, lab.directory / "venv", symlinks=True)


def postgres_programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin"))


def sql(servers: list[Server], statement: str, session: str = "any") -> str:
    """Runs a statement on the first server that matches `session`, which is a `target_session_attrs` value."""
    hosts = ",".join(f"127.0.0.1:{server.port}" for server in servers)
    url = f"postgresql://postgres@{hosts}/postgres?target_session_attrs={session}&connect_timeout=10"
    return run(postgres_programs() / "psql", "-XAt", "-c", statement, url, timeout=60).strip()


class Server:
    """A Patroni process and its PostgreSQL server."""

    def __init__(self, store: Cluster, name: str) -> None:
        self.lab, self.name = store.lab, name
        self.port, self.api = free_port(), f"127.0.0.1:{free_port()}"
        self.home = self.lab.directory / name
        self.process: Process | None = None
        self.home.mkdir()
        # JSON is valid YAML.
        (self.home / "patroni.yml").write_text(json.dumps(self.configuration(store)))
        if OWNER:
            shutil.chown(self.home, "postgres")

    def configuration(self, store: Cluster) -> dict[str, Any]:
        hosts = [member.address for member in store.members]
        address = f"127.0.0.1:{self.port}"
        shared = {"ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 14, "postgresql": {"use_pg_rewind": True}}
        return {
            "scope": SCOPE,
            "name": self.name,
            "restapi": {"listen": self.api, "connect_address": self.api},
            "etcd3": {"hosts": hosts, "username": "patroni", "password": PASSWORD},
            "bootstrap": {
                "dcs": {**shared, "synchronous_mode": True, "synchronous_mode_strict": True},
                "initdb": ["data-checksums", "no-sync", {"locale": "C"}, {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self.home / "data"),
                "bin_dir": str(postgres_programs()),
                "pgpass": str(self.home / "pgpass"),
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB"},
            },
            "watchdog": {"mode": "off"},
        }

    def start(self) -> None:
        command = [self.lab.directory / "venv/bin/python", "-m", "patroni", "patroni.yml"]
        self.process = self.lab.start(self.name, command, {"HOME": str(self.home)}, cwd=self.home, **OWNER)

    def crash(self) -> None:
        """Kills Patroni so that it cannot release its lock, and stops PostgreSQL without a checkpoint."""
        if self.process:
            self.process.kill()
        if (self.home / "data/postmaster.pid").exists():
            run(postgres_programs() / "pg_ctl", "stop", "--mode=immediate", "-D", "data", cwd=self.home, **OWNER)

    def is_primary(self) -> bool:
        """Returns true if this server holds the Patroni lock and accepts writes."""
        try:
            return bool(fetch(f"http://{self.api}/primary")) and sql([self], "SELECT pg_is_in_recovery()") == "f"
        except (Failure, OSError):
            return False

    def stale_terms_seen(self) -> int:
        """Returns how often Patroni switched away from a member because that member reported an outdated term."""
        return self.process.output().count("Old known term") if self.process else 0

    def patronictl(self, *arguments: str) -> str:
        return run(self.lab.installed / "venv/bin/patronictl", "-c", self.home / "patroni.yml", *arguments)


class Writer(threading.Thread):
    """Inserts rows on the primary and records those that were committed."""

    def __init__(self, servers: list[Server]) -> None:
        super().__init__(daemon=True)
        self.servers, self.done = servers, threading.Event()
        self.committed: list[int] = []

    def run(self) -> None:
        for row in itertools.count():
            with contextlib.suppress(Failure, subprocess.TimeoutExpired):
                sql(self.servers, f"INSERT INTO numbers VALUES ({row})", "read-write")
                self.committed.append(row)
            if self.done.wait(0.2):
                return

    def wait_for_commits(self) -> None:
        count = len(self.committed)
        wait_for("ten more commits", lambda: len(self.committed) >= count + 10)


def etcdctl(store: Cluster, *arguments: str) -> str:
    return run(store.lab.bin / "etcdctl", f"--endpoints={store.endpoints()}", f"--user=root:{PASSWORD}", *arguments)


def enable_authentication(store: Cluster) -> None:
    """Enables authentication, and restricts the Patroni user to its own prefix."""
    for command in (
        f"user add root:{PASSWORD}",
        "user grant-role root root",
        f"user add patroni:{PASSWORD}",
        "role add patroni",
        f"role grant-permission patroni --prefix readwrite {PREFIX}",
        "user grant-role patroni patroni",
        "auth enable",
    ):
        run(store.lab.bin / "etcdctl", f"--endpoints={store.endpoints()}", *command.split())


def lock(store: Cluster) -> tuple[str, int]:
    """Returns the holder of the Patroni lock and the revision at which the lock was created."""
    found = json.loads(etcdctl(store, "get", f"{PREFIX}{SCOPE}/leader", "-w", "json")).get("kvs")
    check(found, "the lock is not held")
    return base64.b64decode(found[0]["value"]).decode(), found[0]["create_revision"]


def outlast_ttl(store: Cluster) -> None:
    """Waits for a new lease with Patroni's TTL to expire. By then, every older unrenewed lease has also expired."""
    lease = wait_for("a lease", lambda: etcdctl(store, "lease", "grant", str(TTL_SECONDS))).split()[1]
    wait_for("the lease to expire", lambda: "expired" in etcdctl(store, "lease", "timetolive", lease))


def primary_of(servers: list[Server]) -> Server:
    return wait_for("a primary", lambda: next(filter(Server.is_primary, servers), None))


def wait_for_replicas(servers: list[Server]) -> Server:
    """Waits until all replicas are streaming from the primary, and returns the synchronous replica."""

    def synchronous() -> Server | None:
        members = json.loads(fetch(f"http://{primary_of(servers).api}/cluster"))["members"]
        roles = {member["name"]: member["role"] for member in members if member.get("state") == "streaming"}
        check(len(roles) == len(servers) - 1, f"Patroni reports {members}")
        return next((server for server in servers if roles.get(server.name) == "sync_standby"), None)

    return wait_for("the replicas", synchronous)


@contextlib.contextmanager
def leader_killed(store: Cluster) -> Iterator[None]:
    store.kill_leader()
    yield
    store.start()


def keep_primary(store: Cluster, servers: list[Server], writer: Writer) -> None:
    before = lock(store)
    with leader_killed(store):
        wait_for("a change", lambda: servers[0].patronictl("edit-config", "--force", "--pg", "work_mem=7MB"))
        wait_for("the new setting", lambda: all(sql([it], "SHOW work_mem") == "7MB" for it in servers))
        stale = sum(map(Server.stale_terms_seen, servers))
        outlast_ttl(store)
        check(sum(map(Server.stale_terms_seen, servers)) == stale, "Patroni sees the term go back after the election")
        check(lock(store) == before, f"the lock was {before} and is {lock(store)}")
        check(servers[0].is_primary(), "the primary changed")
        writer.wait_for_commits()


def switch_over(store: Cluster, servers: list[Server], writer: Writer) -> None:
    old, new = primary_of(servers), wait_for_replicas(servers)
    with leader_killed(store):
        output = old.patronictl("switchover", "--force", "--leader", old.name, "--candidate", new.name)
        wait_for(f"{new.name} to be the primary after:\n{output}", new.is_primary)
        wait_for_replicas(servers)
        writer.wait_for_commits()


def fail_over(store: Cluster, servers: list[Server], writer: Writer) -> Server:
    """Crashes the primary and kills the store's leader. Returns the crashed server."""
    old, new = primary_of(servers), wait_for_replicas(servers)
    old.crash()
    with leader_killed(store):
        wait_for(f"{new.name} to be the primary", new.is_primary)
        check(lock(store)[0] == new.name, f"the lock is {lock(store)}")
        writer.wait_for_commits()
    return old


def check_rows(server: Server, committed: list[int]) -> None:
    def complete() -> bool:
        missing = set(committed) - set(map(int, sql([server], "SELECT * FROM numbers").split()))
        check(not missing, f"missing: {sorted(missing)}")
        return True

    wait_for(f"all rows on {server.name}", complete)


def scenario(store: Cluster, servers: list[Server], writer: Writer) -> None:
    with step("Patroni logs in and bootstraps a primary"):
        servers[0].start()
        wait_for("the first primary", servers[0].is_primary)
    with step("two replicas stream from it"):
        for server in servers[1:]:
            server.start()
        wait_for_replicas(servers)
        sql(servers, "CREATE TABLE numbers (number int PRIMARY KEY)", "read-write")
        writer.start()
        writer.wait_for_commits()
    with step("leader killed: the primary keeps its lock, and a new setting reaches all servers"):
        keep_primary(store, servers, writer)
    with step("leader killed: switchover"):
        switch_over(store, servers, writer)
    with step("leader and primary killed: failover"):
        crashed = fail_over(store, servers, writer)
    with step("the old primary returns as a replica"):
        crashed.start()
        wait_for_replicas(servers)
    with step("every committed row is on all three servers"):
        writer.done.set()
        writer.join()
        for server in servers:
            check_rows(server, writer.committed)
    print(f"        {len(writer.committed)} rows")


def test(lab: Lab) -> None:
    install(lab)
    store = Cluster(lab)
    with step("three members run, with authentication"):
        store.start()
        enable_authentication(store)
    servers = [Server(store, f"pg{number}") for number in (1, 2, 3)]
    writer = Writer(servers)
    try:
        scenario(store, servers, writer)
    finally:
        writer.done.set()
        # PostgreSQL is not a child process of Patroni, so it must be stopped separately.
        for server in servers:
            with contextlib.suppress(Failure):
                server.crash()


if __name__ == "__main__":
    harness.main("patroni", test)
