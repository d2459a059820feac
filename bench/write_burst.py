#!/usr/bin/env python3
"""Checks that a burst of large writes to one keyspace does not harm the others.

One member takes as many large puts as it will accept. Meanwhile, other keyspaces get puts, lease
grants, ephemeral znodes and Consul sessions. The exit code is 1 if any of those fails, if they lose
history, or if the member exceeds its memory limit. See README.md.
"""

import argparse
import json
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from http.client import HTTPConnection
from pathlib import Path

from memory import MIB, Cluster, free_port


def zookeeper_call(connection: socket.socket, request: bytes) -> bytes:
    connection.sendall(struct.pack(">i", len(request)) + request)
    header = connection.recv(4, socket.MSG_WAITALL)
    return connection.recv(int.from_bytes(header), socket.MSG_WAITALL)


def create_ephemeral(port: int) -> bool:
    """Opens a ZooKeeper session, and creates an ephemeral sequential znode in it."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as connection:
        if not zookeeper_call(connection, struct.pack(">iqiqi16x", 0, 0, 10_000, 0, 16)):
            return False
        open_acl = struct.pack(">iii5si6s", 1, 31, 5, b"world", 6, b"anyone")
        create = struct.pack(">iii2si", 1, 1, 2, b"/e", 0) + open_acl + struct.pack(">i", 3)
        return zookeeper_call(connection, create)[12:16] == bytes(4)


def create_session(port: int) -> bool:
    connection = HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("PUT", "/v1/session/create", '{"TTL": "10s"}')
    with connection.getresponse() as response:
        return response.status == 200


def succeeds(probe: Callable[[], bool]) -> bool:
    try:
        return probe()
    except OSError:
        return False


def measure(cluster: Cluster, args: argparse.Namespace) -> bool:
    zookeeper, consul = free_port(), free_port()
    cluster.flags = {
        "listen-zookeeper-urls": f"tcp://127.0.0.1:{zookeeper}",
        "listen-consul-urls": f"http://127.0.0.1:{consul}",
        "open": "true",
    }
    cluster.start("n1", cluster.binary)
    probes: dict[str, Callable[[], bool]] = {
        "put": lambda: cluster.run("put", "other", "value").returncode == 0,
        "lease grant": lambda: cluster.run("ctl", "lease", "grant", "10").returncode == 0,
        "ephemeral create": lambda: create_ephemeral(zookeeper),
        "Consul session": lambda: create_session(consul),
    }
    cluster.wait(cluster.is_healthy)
    cluster.run("keyspace", "create", "s").check_returncode()
    if not cluster.wait(lambda: all(map(succeeds, probes.values()))):
        return False

    size, clients = f"--val-size={args.val_size}", f"--clients={args.clients // args.writers}"
    load = ("--keyspace=s", "-w", "json", "bench", "put", size, clients, f"--keys={args.keys}")
    command = cluster.command(*load, f"--seconds={args.seconds}")
    began = time.monotonic()
    writers = [subprocess.Popen(command, stdout=subprocess.PIPE) for _ in range(args.writers)]
    failed: Counter[str] = Counter()
    rounds = 0
    while any(it.poll() is None for it in writers) and cluster.is_within_limit():
        failed.update(name for name, probe in probes.items() if not succeeds(probe))
        rounds += 1
    results = [json.loads(it.communicate()[0] or "{}") for it in writers]
    written, rejected = (sum(it.get(key, 0) for it in results) for key in ("operations", "errors"))
    print(f"the writers had {written} puts accepted, and {rejected} rejected")
    has_history = cluster.run("get", "other", "--rev=2").returncode == 0
    history = "kept" if has_history else "lost"
    others = f"others: {rounds} rounds, failures {dict(failed)}, history {history}"
    return cluster.report(others, began, written > 0 and has_history and not failed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the trimaran binary")
    parser.add_argument("--limit", type=int, default=1024, help="the member's memory, in MiB")
    parser.add_argument("--writers", type=int, default=2, help="the number of connections")
    parser.add_argument("--clients", type=int, default=2000, help="the number of puts in flight")
    parser.add_argument("--val-size", type=int, default=100_000)
    parser.add_argument("--keys", type=int, default=1000)
    parser.add_argument("--seconds", type=int, default=20)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="trimaran-burst-") as folder:
        cluster = Cluster(args.binary, Path(folder), args.limit * MIB, ["n1"])
        try:
            return int(not measure(cluster, args))
        finally:
            cluster.kill("n1")


if __name__ == "__main__":
    sys.exit(main())
