"""Compares Trimaran with the latest etcd: flags, etcdctl, etcdutl, the JSON gateway, RangeStream and snapshots.

With `--measure`, it instead prints the cost of a JSON call and of an import.
"""

import http.client
import itertools
import json
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import etcd_tools
import harness
from harness import Cluster, Lab, Member, check, encoded, run, step, wait_for

A, B, ALL = encoded("a"), encoded("b"), encoded("\0")

# The JSON gateway calls to compare. They run in order, starting from an empty store.
CALLS: list[tuple[str, Any]] = [
    ("kv/range", {"key": A}),
    ("kv/put", {"key": A, "value": B}),
    ("kv/put", {"key": A, "value": "-_8", "prevKv": True, "unknown": {"a": [1]}, "lease": None}),
    ("kv/range", {"key": "YQ\r\n==\r\n"}),
    ("kv/put", {"key": "", "value": B}),
    ("kv/put", {"key": "!"}),
    ("kv/put", {"key": A, "lease": 1 << 70}),
    ("kv/put", {"key": A, "lease": "7"}),
    ("lease/grant", {"ID": 7, "TTL": 600.0}),
    ("lease/grant", {"ID": "7", "TTL": "600"}),
    ("kv/put", {"key": B, "lease": 7}),
    ("lease/keepalive", {"ID": 7}),
    ("lease/keepalive", {"ID": 8}),
    ("lease/leases", {}),
    ("kv/range", {"key": ALL, "range_end": ALL, "sort_order": "DESCEND", "sort_target": 3, "limit": 1}),
    ("kv/range", {"key": ALL, "range_end": ALL, "count_only": True}),
    ("kv/range", {"key": A, "revision": 99}),
    ("kv/txn", {"compare": [{"key": A, "target": "VERSION", "version": 2}], "success": [{"request_range": {"key": A}}]}),
    ("kv/txn", {"compare": [{"key": A, "target": "CREATE", "create_revision": 0}], "failure": [{"requestPut": {"key": A}}]}),
    ("kv/deleterange", {"key": A, "prev_kv": True}),
    ("kv/lease/revoke", {"ID": 7}),
    ("lease/timetolive", {"ID": 7}),
    ("kv/compaction", {"revision": 4}),
    ("kv/range", {"key": A, "revision": 2}),
    ("auth/status", {}),
    ("auth/role/add", {"name": "r"}),
    ("auth/role/grant", {"name": "r", "perm": {"permType": "READWRITE", "key": A}}),
    ("auth/role/get", {"role": "r"}),
    ("auth/user/get", {"name": "nobody"}),
    ("auth/authenticate", {"name": "nobody", "password": "x"}),
    ("election/leader", {"name": A}),
    ("maintenance/alarm", {}),
    ("kv/nothing", {}),
]


class Single(Member):
    """A single-member cluster, running either etcd or Trimaran."""

    def __init__(self, lab: Lab, name: str, programs: Path) -> None:
        super().__init__(lab, name)
        self.programs = programs
        self.flags = [f"--initial-cluster={name}={self.peer_url}", "--bcrypt-cost=4", "--log-level=warn"]

    def command(self) -> list[str | Path]:
        return [self.programs / "etcd", *super().command()[1:]]

    def serve(self) -> Single:
        self.start()
        while not self._is_ready():
            check(self.is_running(), f"{self.name} exited")
            time.sleep(0.01)
        return self

    def _is_ready(self) -> bool:
        try:
            return self.is_healthy()
        except (harness.Failure, OSError):
            return False

    def restore(self, source: Path, *flags: str) -> Single:
        identity = [f"--name={self.name}", self.flags[0], f"--initial-advertise-peer-urls={self.peer_url}"]
        run(self.programs / "etcdutl", "snapshot", "restore", source, f"--data-dir={self.data}", *identity, *flags)
        return self

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=120)

    def cpu_seconds(self) -> float:
        assert self.process
        fields = Path(f"/proc/{self.process.child.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def post(connection: http.client.HTTPConnection, path: str, request: object) -> tuple[int, bytes]:
    connection.request("POST", f"/v3/{path}", json.dumps(request))
    response = connection.getresponse()
    return response.status, response.read()


def masked(text: str | bytes) -> Any:
    """Parses JSON, removing cluster-specific fields and the JSON decoder's error messages."""

    def mask(fields: dict[str, Any]) -> dict[str, Any]:
        if "code" in fields:
            fields.pop("error", None)  # Only there because etcd 3.5 clients read the message from this field.
        if re.match("invalid JSON|proto:", str(fields.get("message"))):
            fields["message"] = "malformed"
        return {name: value for name, value in fields.items() if name not in ("cluster_id", "member_id", "raft_term")}

    return json.loads(text, object_hook=mask)


def compare_flags(real: Path) -> None:
    usage = subprocess.run([real / "etcd", "--help"], capture_output=True, text=True)
    flags = set(re.findall(r"^  --(?:experimental-)?([a-z0-9-]+)", usage.stdout + usage.stderr, re.MULTILINE))
    page = (harness.ROOT / "docs/reference/etcd-flags.md").read_text()
    first_cells = re.findall(r"^\| ([^|]*)", page, re.MULTILINE)
    known = set(re.findall(r"`--([a-z0-9-]+)`", " ".join(first_cells)))
    check(len(flags) > 80 and flags - known <= {"version"}, f"the table is missing {flags - known}")


def compare_gateways(ours: Single, theirs: Single) -> None:
    differences = []
    for path, request in CALLS:
        responses = [post(member.connect(), path, request) for member in (ours, theirs)]
        got, expected = [(status, masked(body)) for status, body in responses]
        if got != expected:
            differences.append(f"{path} {request}\n  here: {got}\n  etcd: {expected}")
    check(not differences, "\n".join(differences))


def fill(member: Single, keys: int, value_bytes: int) -> None:
    """Writes keys in transactions of 100."""

    def write(first: int) -> None:
        connection, value = member.connect(), encoded("v" * value_bytes)
        for batch in range(first, keys // 100, 4):
            puts = [{"request_put": {"key": encoded(f"key/{n:02}/{batch:06}"), "value": value}} for n in range(100)]
            check(post(connection, "kv/txn", {"success": puts})[0] == 200, "a write failed")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(write, range(4)))


def move_both_ways(lab: Lab, real: Path, source: Single) -> None:
    def ctl(member: Member, *words: str | Path) -> str:
        return run(real / "etcdctl", f"--endpoints={member.url}", "--user=root:secret", "--command-timeout=60s", *words)

    def contents(member: Member) -> list[Any]:
        reads = [["get", "", "--prefix"], ["get", "", "--prefix", "--rev=30"], ["get", "", "--prefix", "--stream"]]
        reads += [["lease", "list"], ["role", "get", "r"], ["user", "get", "root"]]
        return [[masked(line) for line in ctl(member, *words, "-w=json").splitlines()] for words in reads]

    fill(source, 5000, 700)
    source.call("kv/put", key=A, value=encoded("large" * 200_000), lease=source.call("lease/grant", TTL=9000)["ID"])
    for words in ("del key/07 --prefix", "user add root:secret", "user grant-role root root", "auth enable"):
        ctl(source, *words.split())
    expected, first, second = contents(source), lab.directory / "first.db", lab.directory / "second.db"
    with step("etcd's snapshot is restored here, with history, leases and users; RangeStream returns the same"):
        ctl(source, "snapshot", "save", first)
        here = Single(lab, "restored", lab.bin).restore(first).serve()
        check(contents(here) == expected, "the contents differ")
    with step("etcdctl's snapshot of Trimaran is checked and restored by etcdutl"):
        ctl(here, "snapshot", "save", second)
        for file, output in itertools.product((first, second), etcd_tools.FORMATS):
            done = [etcd_tools.call(it, ["etcdutl", "-w", output, "snapshot", "status", str(file)]) for it in (lab.bin, real)]
            check(len({(it.returncode, it.stdout) for it in done}) == 1, f"the statuses differ: {done}")
        check(contents(Single(lab, "back", real).restore(second).serve()) == expected, "the contents differ")
    with step("etcd's data directory is rejected while etcd runs, and imported once it has stopped"):
        stopped = Single(lab, "stopped", lab.bin)
        command = [lab.trimaran, "snapshot", "import", source.data, f"--data-dir={stopped.data}"]
        rejected = subprocess.run(command, capture_output=True)
        check(rejected.returncode == 1, f"it was not rejected: {rejected}")
        assert source.process
        source.process.stop()
        check(contents(stopped.restore(source.data).serve()) == expected, "the contents differ")


def run_scripts(lab: Lab, real: Path) -> None:
    """Simulates what restore scripts and an image rollback do to a member."""
    member, snapshot = Single(lab, "scripted", lab.bin), lab.directory / "scripted.db"

    def value() -> str:
        return run(real / "etcdctl", f"--endpoints={member.url}", "get", "k", "--print-value-only").strip()

    def restore_with(programs: Path) -> None:
        restored = lab.directory / "r"
        run(programs / "etcdutl", "snapshot", "restore", snapshot, f"--data-dir={restored}")
        run("sh", "-ec", f"rm -rf {member.data}/member; mv {restored}/member {member.data}/; rmdir {restored}")

    def is_rejected_by(programs: Path) -> bool:
        def files() -> dict[Path, object]:
            return {it: it.is_file() and it.read_bytes() for it in member.data.rglob("*")}

        member.programs, before = programs, files()
        ended = subprocess.run(member.command(), capture_output=True, timeout=60)
        return ended.returncode != 0 and files() == before

    with step("a restore that replaces `member` brings the saved data back"):
        member.serve().call("kv/put", key=encoded("k"), value=encoded("saved"))
        run(real / "etcdctl", f"--endpoints={member.url}", "snapshot", "save", snapshot)
        member.call("kv/put", key=encoded("k"), value=encoded("later"))
        member.kill()
        restore_with(lab.bin)
        member.serve()
        check(value() == "saved", f"it serves {value()!r}")
        member.kill()
    with step("etcd rejects our directory and we reject one restored by its etcdutl, without modifying any files"):
        check(is_rejected_by(real), "etcd started, or changed the directory")
        restore_with(real)
        check(is_rejected_by(lab.bin), "the node started, or changed the directory")
    with step("after that restore, the rollback to etcd serves the saved data"):
        member.programs = real
        member.serve()
        check(value() == "saved", f"it serves {value()!r}")
        member.kill()


def import_of_three(lab: Lab, real: Path) -> None:
    members = [Single(lab, f"old{number}", real) for number in (1, 2, 3)]
    for member in members:
        member.flags = ["--initial-cluster=" + ",".join(f"{it.name}={it.peer_url}" for it in members)]
        member.start()
    wait_for("a write", lambda: members[0].call("kv/put", key=A))
    for member in members:
        assert member.process
        member.process.stop()
    alone = [lab.trimaran, "snapshot", "import", members[0].data, f"--data-dir={lab.directory / 'alone'}"]
    rejected = subprocess.run(alone, capture_output=True, text=True)
    check("from a cluster of 3 members" in rejected.stderr and rejected.returncode == 1, f"it was not rejected: {rejected}")


def watch_through_a_failover(lab: Lab) -> None:
    cluster = Cluster(lab)
    cluster.start()
    follower = next(member for member in cluster.members if member is not cluster.leader())
    connection = http.client.HTTPConnection(follower.address, timeout=120)
    connection.request("POST", "/v3/watch", json.dumps({"create_request": {"key": A}}))
    events = connection.getresponse()
    check(json.loads(events.readline())["result"]["created"], "the watch was not created")
    cluster.kill_leader()
    wait_for("a write", lambda: follower.call("kv/put", key=A, value=B))
    check(json.loads(events.readline())["result"]["events"][0]["kv"]["value"] == B, "the event is wrong")


def cost_of_a_call(member: Single, path: str) -> float:
    """Microseconds of the server's CPU, with 16 clients."""

    def call(client: int) -> None:
        connection, value = member.connect(), {"value": encoded("v" * 256)} if path == "kv/put" else {}
        for number in range(1500):
            check(post(connection, path, {"key": encoded(f"{client}/{number}"), **value})[0] == 200, "a call failed")

    before = member.cpu_seconds()
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(call, range(16)))
    return (member.cpu_seconds() - before) / (16 * 1500) * 1e6


def measure(lab: Lab, real: Path) -> None:
    def row(what: str, ours: float, theirs: float) -> None:
        print(f"| {what} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.2f} |", flush=True)

    def import_seconds(member: Single) -> float:
        began = time.monotonic()
        count = member.restore(snapshot).serve().call("kv/range", key=encoded("key/99/009999"))["count"]
        seconds = time.monotonic() - began
        check(count == "1", "the last key is missing")
        member.kill()
        return seconds

    ours, theirs = Single(lab, "ours", lab.bin).serve(), Single(lab, "theirs", real).serve()
    print("| | Trimaran | etcd | ratio |\n|---|---|---|---|")
    for path in ("kv/put", "kv/range"):
        row(f"CPU for `/v3/{path}`, µs", cost_of_a_call(ours, path), cost_of_a_call(theirs, path))
    fill(theirs, 1_000_000, 256)
    snapshot = lab.directory / "million.db"
    run(real / "etcdctl", f"--endpoints={theirs.url}", "snapshot", "save", snapshot)
    lab.kill_all()
    os.sync()
    times = [import_seconds(Single(lab, name, programs)) for name, programs in (("here", lab.bin), ("there", real))]
    row("restore of 1 M keys until it serves, s", *times)


def test(lab: Lab) -> None:
    real = harness.real_etcd()
    if "--measure" in sys.argv:
        return measure(lab, real)
    with step("every flag in etcd's help is in the table"):
        compare_flags(real)
    with step("every command, flag and variable of etcdctl and etcdutl is ours too, or is documented"):
        etcd_tools.compare_help(lab.bin, real)
    with step("both etcdctl implementations print the same output, against both servers, in every format"):
        variables = {"TRIMARAN_ETCD": str(real / "etcd"), "TRIMARAN_PROGRAM": str(lab.trimaran)}
        tests = ["--include-ignored", "compare::", "--skip=the_client_library"]
        run("cargo", "test", "-p", "cli", "--test=suite", "--", *tests, env=variables, cwd=harness.ROOT)
    theirs = Single(lab, "theirs", real).serve()
    with step(f"{len(CALLS)} JSON calls get etcd's responses"):
        compare_gateways(Single(lab, "ours", lab.bin).serve(), theirs)
    move_both_ways(lab, real, theirs)
    run_scripts(lab, real)
    with step("a member of a three-member cluster is not imported as a single-member cluster"):
        import_of_three(lab, real)
    with step("a JSON watch keeps working when the leader is killed"):
        watch_through_a_failover(lab)


if __name__ == "__main__":
    harness.main("etcd", test)
