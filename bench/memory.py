#!/usr/bin/env python3
"""Reports the peak memory of three members under sustained writes, beside their limit.

The members take writes to a sharded keyspace, optionally while one of them is down. Then the absent
member catches up while the writes continue, and finally all three are killed and restarted. The exit
code is 1 if a member exceeded its limit, a write failed or the cluster did not recover. See README.md.
"""

import argparse
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

MIB = 1 << 20
MEMBERS = ("n1", "n2", "n3")
VALUE_BYTES = 1000
LOAD = ("--keyspace=s", "-w", "json", "bench", "put", f"--val-size={VALUE_BYTES}", "--clients=256")


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return int(listener.getsockname()[1])


def anonymous_bytes(pid: int) -> int:
    """Returns the memory that a container cannot reclaim from a process."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(it.split()[1]) << 10 for it in lines if it.startswith("RssAnon:"))


class Cluster:
    """Members on loopback. One that exceeds the limit is killed, as in a container."""

    def __init__(self, binary: str, folder: Path, limit: int, members: Sequence[str]) -> None:
        self.binary, self.folder, self.limit = binary, folder, limit
        self.flags: dict[str, str] = {}
        self.clients = {it: f"http://127.0.0.1:{free_port()}" for it in members}
        self.peers = {it: f"http://127.0.0.1:{free_port()}" for it in members}
        self.running: dict[str, subprocess.Popen[bytes]] = {}
        self.peaks = dict.fromkeys(members, 0)
        self.lock = threading.Lock()
        threading.Thread(target=self.monitor, daemon=True).start()

    def monitor(self) -> None:
        while True:
            with self.lock:
                for name, process in self.running.items():
                    self.peaks[name] = max(self.peaks[name], anonymous_bytes(process.pid))
                    if self.peaks[name] > self.limit:
                        subprocess.run(["kill", "-KILL", str(process.pid)], check=True)
            time.sleep(0.01)

    def start(self, name: str, binary: str) -> None:
        flags = {
            "name": name,
            "data-dir": self.folder / name,
            "listen-client-urls": self.clients[name],
            "advertise-client-urls": self.clients[name],
            "listen-peer-urls": self.peers[name],
            "initial-advertise-peer-urls": self.peers[name],
            "initial-cluster": ",".join(f"{it}={url}" for it, url in self.peers.items()),
            "memory-limit": self.limit,
            **self.flags,
        }
        command = [binary, "server", *(f"--{flag}={value}" for flag, value in flags.items())]
        with (self.folder / f"{name}.log").open("ab") as log, self.lock:
            self.running[name] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, name: str) -> None:
        with self.lock:
            process = self.running.pop(name)
        process.kill()
        process.wait()

    def command(self, *words: str) -> list[str]:
        endpoints = ",".join(self.clients[it] for it in self.running)
        return [self.binary, "--endpoints", endpoints, *words]

    def run(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(*words), capture_output=True, text=True, check=False)

    def is_healthy(self) -> bool:
        status = self.run("status", "-w", "json").stdout
        return bool(status) and json.loads(status)["state"] == "healthy"

    def is_within_limit(self) -> bool:
        return max(self.peaks.values()) <= self.limit

    def wait(self, is_done: Callable[[], bool]) -> bool:
        deadline = time.monotonic() + 300
        while self.is_within_limit() and time.monotonic() < deadline:
            if is_done():
                return True
            time.sleep(0.5)
        return False

    def report(self, phase: str, began: float, is_ok: bool) -> bool:
        is_ok = is_ok and self.is_within_limit()
        peaks = ", ".join(str(it // MIB) for it in self.peaks.values())
        seconds = time.monotonic() - began
        verdict = "" if is_ok else " FAILED"
        print(f"{phase}: {seconds:.0f} s, peaks of {peaks} MiB, limit {self.limit // MIB}{verdict}")
        self.peaks = dict.fromkeys(self.peers, 0)
        return is_ok


def write(cluster: Cluster, megabytes: int) -> tuple[int, int]:
    """Writes until the amount is reached. Returns the megabytes written and the failed writes."""
    written = failed = 0
    while written < megabytes * 1_000_000 and cluster.is_within_limit():
        done = cluster.run(*LOAD, "--seconds=5")
        if not done.stdout:
            print(done.stderr, file=sys.stderr)
            return written // 1_000_000, failed + 1
        result = json.loads(done.stdout)
        written += result["operations"] * VALUE_BYTES
        failed += result["errors"]
    return written // 1_000_000, failed


def measure(cluster: Cluster, args: argparse.Namespace) -> bool:
    for name in MEMBERS:
        cluster.start(name, args.written_by or cluster.binary)
    cluster.wait(cluster.is_healthy)
    cluster.run("keyspace", "create", "s", f"--shards={args.shards}").check_returncode()
    cluster.wait(cluster.is_healthy)
    if args.member_down:
        cluster.kill("n3")
        cluster.wait(lambda: cluster.run("--keyspace=s", "get", "--prefix", "").returncode == 0)

    began = time.monotonic()
    written, failed = write(cluster, args.megabytes)
    is_ok = cluster.report(f"wrote {written} MB, {failed} errors", began, failed == 0)
    if args.written_by:
        # Only the restart from what the other binary has left behind is being judged.
        is_ok = True
    elif args.member_down:
        with subprocess.Popen(cluster.command(*LOAD, "--seconds=600")) as load:
            began = time.monotonic()
            cluster.start("n3", cluster.binary)
            is_ok &= cluster.report("catch-up", began, cluster.wait(cluster.is_healthy))
            load.kill()

    for name in list(cluster.running):
        cluster.kill(name)
    cluster.peaks = dict.fromkeys(MEMBERS, 0)
    began = time.monotonic()
    for name in MEMBERS:
        cluster.start(name, cluster.binary)
    return cluster.report("restart", began, cluster.wait(cluster.is_healthy)) and is_ok


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the trimaran binary")
    parser.add_argument("--limit", type=int, default=512, help="each member's memory, in MiB")
    parser.add_argument("--shards", type=int, default=12)
    parser.add_argument("--megabytes", type=int, default=3360, help="the amount to write")
    parser.add_argument("--member-down", action="store_true", help="stop a member while writing")
    parser.add_argument("--protocol", default="raft")
    parser.add_argument("--written-by", metavar="BINARY", help="the binary until the restart")
    args = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="trimaran-memory-"))
    cluster = Cluster(args.binary, folder, args.limit * MIB, MEMBERS)
    cluster.flags["protocol"] = args.protocol
    try:
        is_ok = measure(cluster, args)
    finally:
        for name in list(cluster.running):
            cluster.kill(name)
        for name in MEMBERS:
            shutil.rmtree(folder / name, ignore_errors=True)
    if is_ok:
        shutil.rmtree(folder)
    else:
        print(f"the logs are in {folder}")
    return int(not is_ok)


if __name__ == "__main__":
    sys.exit(main())
