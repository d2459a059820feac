"""Tests the kazoo Python client: operations, watches, recipes, pipelining, and a session that survives a failover."""

import contextlib
import importlib
import logging
import queue
import sys
import time
from collections.abc import Iterator
from typing import Any

from harness import Failure, Lab, check, run, step, wait_for

from .servers import Ensemble, digest

TIMEOUT_SECONDS = 10
PIPELINED = 500


def install(lab: Lab) -> None:
    directory = lab.installed / "kazoo"
    if not (directory / "kazoo").exists():
        print("installing kazoo", flush=True)
        run(sys.executable, "-m", "pip", "install", "--target", directory, "kazoo==2.11.0")
    sys.path.insert(0, str(directory))
    logging.getLogger("kazoo").addHandler(logging.FileHandler(lab.logs / "kazoo.log"))


@contextlib.contextmanager
def connected(hosts: str) -> Iterator[Any]:
    """Connects a client that tries the hosts in the given order."""
    kazoo = importlib.import_module("kazoo.client")
    client = kazoo.KazooClient(hosts, timeout=TIMEOUT_SECONDS, randomize_hosts=False)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


@contextlib.contextmanager
def raises(name: str) -> Iterator[None]:
    try:
        yield
    except getattr(importlib.import_module("kazoo.exceptions"), name):
        return
    raise Failure(f"expected {name}")


def operate(client: Any, other: Any) -> None:
    check(client.server_version() >= (3, 9), "the server's version is below 3.9")
    client.create("/a/b", b"one", makepath=True)
    check(client.set("/a/b", b"two", version=0).version == 1, "the version was not incremented")
    with raises("BadVersionError"):
        client.set("/a/b", b"three", version=0)
    with raises("NotEmptyError"):
        client.delete("/a")
    check(client.create("/a/s-", sequence=True) == "/a/s-0000000001", "wrong sequence number")
    transaction = client.transaction()
    transaction.create("/a/c")
    transaction.check("/a/b", 0)
    errors = [type(result).__name__ for result in transaction.commit()]
    check(errors == ["RolledBackError", "BadVersionError"] and not client.exists("/a/c"), f"multi returned {errors}")
    security = importlib.import_module("kazoo.security")
    client.create("/secret", b"s", acl=[security.make_acl("digest", digest("user:password"), all=True)])
    other.sync("/")
    with raises("NoAuthError"):
        other.get("/secret")
    other.add_auth("digest", "user:password")
    check(other.get("/secret")[0] == b"s", "wrong data")
    client.delete("/a", recursive=True)


def watch(client: Any, other: Any) -> None:
    events: queue.Queue[Any] = queue.Queue()
    for watched, change, expected in (
        (other.exists, lambda: client.create("/watched"), "CREATED"),
        (other.get, lambda: client.set("/watched", b"new"), "CHANGED"),
        (other.get_children, lambda: client.create("/watched/child"), "CHILD"),
        (other.get, lambda: client.delete("/watched", recursive=True), "DELETED"),
    ):
        watched("/watched", watch=events.put)
        change()
        event = events.get(timeout=30)
        check((event.type, event.path) == (expected, "/watched"), f"expected {expected}, received {event}")


def lock(client: Any, other: Any) -> None:
    first, second = client.Lock("/lock", "first"), other.Lock("/lock", "second")
    with first:
        check(not second.acquire(blocking=False), "two clients hold the lock")
        check(second.contenders() == ["first"], "wrong contenders")
    check(second.acquire(timeout=30), "the lock was not acquired after its release")
    second.release()


def pipeline(client: Any, path: str) -> None:
    """Pipelines writes and reads. Each write expects the previous version, and each read must see the latest write."""
    client.create(path)
    pending = [(client.set_async(path, b"%d" % it, version=it), client.get_async(path)) for it in range(PIPELINED)]
    for number, (write, read) in enumerate(pending):
        written, (data, stat) = write.get(timeout=60), read.get(timeout=60)
        check((data, stat) == (b"%d" % number, written), f"after write {number}, a read returned {data!r}")


def survive_leader(ensemble: Ensemble) -> None:
    with connected(ensemble.hosts_from_leader()) as holder, connected(ensemble.hosts) as other:
        session, seen = holder.client_id, []
        holder.DataWatch("/news", lambda data, _: seen.append(data))
        holder.Lock("/lock", "holder").acquire(timeout=30)
        with ensemble.leader_killed():
            # Wait long enough for the session to expire if it was not resumed.
            time.sleep(TIMEOUT_SECONDS * 1.5)
            check(holder.client_id == session, "the session changed")
            check(other.Lock("/lock").contenders() == ["holder"], "the lock was lost")
            other.create("/news", b"new")
            wait_for("the watch to fire", lambda: b"new" in seen, 30)
            pipeline(holder, "/pipeline-after")
        holder.stop()
        check(other.Lock("/lock").acquire(timeout=30), "the lock outlived its session")


def test(ensemble: Ensemble) -> None:
    install(ensemble.lab)
    addresses = ensemble.hosts_from_leader().split(",")
    with connected(addresses[0]) as at_leader, connected(addresses[1]) as at_follower:
        with step("kazoo: operations, ACLs, watches and locks"):
            for scenario in (operate, watch, lock):
                scenario(at_follower, at_leader)
        with step("kazoo: pipelined requests take effect in order"):
            pipeline(at_leader, "/pipeline-leader")
            pipeline(at_follower, "/pipeline-follower")
    with step("kazoo, leader killed: a session keeps its lock and its watch"):
        survive_leader(ensemble)
