"""Starts a Trimaran cluster with Consul listeners, and agents for the hosts."""

import contextlib
import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness import Cluster, Command, Failure, Lab, Member, Process, check, free_port, wait_for

# The node name and settings of the host that the test itself runs on.
HOST = "local"
HOST_SETTINGS = {"node_id": "11111111-2222-3333-4444-555555555555", "node_meta": {"rack": "1"}}


def call(address: str, method: str, path: str, body: object = None) -> Any:
    """Sends a request to `/v1/PATH` with `body` as JSON. Returns the JSON response, or `None` if it is empty."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{address}/v1/{path}", data, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        raise Failure(f"{method} {path}: {error.code} {error.read().decode()}") from None


class Agent:
    """A host's agent, configured from the directory `files`. `enter` is a prefix for its command."""

    process: Process

    def __init__(self, cluster: Cluster, name: str, *flags: str, enter: Command = ()) -> None:
        self.cluster, self.name, self.files = cluster, name, cluster.lab.directory / f"{name}.d"
        join = ",".join(member.address for member in cluster.members)
        own = [f"--name={name}", f"--data-dir={cluster.lab.directory / name}", f"--config-dir={self.files}"]
        self.command = [*enter, cluster.lab.trimaran, "agent", f"--join={join}", *own, *flags]
        self.starts = 0
        self.files.mkdir()

    def is_running(self) -> bool:
        return self.starts > 0 and self.process.is_running()

    def start(self) -> None:
        """Starts the agent and waits until it is listening."""
        self.process, self.starts = self.cluster.lab.start(self.name, self.command), self.starts + 1
        listens = lambda: self.process.output().count(" is listening on ") == self.starts
        wait_for(f"the agent of {self.name}", lambda: listens() or not self.is_running())
        check(self.is_running(), f"the agent on {self.name} exited:\n{self.process.output()}")


class Servers:
    """Three members that serve the Consul API, plus the agent for `HOST`, which listens on `address` and `dns`.

    `http` maps each member to the `HOST:PORT` of its listener. `hosts` are the members' IP addresses.
    """

    def __init__(self, lab: Lab, *flags: str, hosts: tuple[str, ...] = ("127.0.0.1",) * 3) -> None:
        self.lab, self.cluster = lab, Cluster(lab)
        self.address, self.dns = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.http: dict[Member, str] = {}
        for member, host in zip(self.cluster.members, hosts, strict=True):
            member.address, peer, self.http[member] = (f"{host}:{free_port()}" for _ in range(3))
            member.url, member.peer_url = f"http://{member.address}", f"http://{peer}"
        peers = ",".join(f"{member.name}={member.peer_url}" for member in self.cluster.members)
        for member in self.cluster.members:
            member.flags = [f"--initial-cluster={peers}", f"--listen-consul-urls=http://{self.http[member]}", *flags]
        listeners = f"--listen-consul-urls=http://{self.address}", f"--listen-dns-urls=dns://{self.dns}"
        self.agent = Agent(self.cluster, HOST, *listeners)
        (self.agent.files / "node.json").write_text(json.dumps(HOST_SETTINGS))

    def start(self) -> None:
        """Starts the agent and any members that are not running, and waits until all of them serve requests."""
        self.cluster.start()
        if not self.agent.is_running():
            self.agent.start()
        for address in (*self.http.values(), self.address):
            wait_for(f"{address} to serve the Consul API", lambda it=address: call(it, "GET", "status/leader"))

    def get(self, path: str) -> Any:
        return call(self.address, "GET", path)

    def put(self, path: str, body: object = None) -> Any:
        return call(self.address, "PUT", path, body)

    def leader(self) -> Member:
        """Returns the leader of the `consul` keyspace, which may differ from the leader of the etcd keyspace."""

        def is_leader(member: Member) -> bool:
            return member.peer_url == f"http://{call(self.http[member], 'GET', 'status/leader')}"

        return wait_for("a leader", lambda: next(filter(is_leader, self.cluster.running()), None))

    @contextlib.contextmanager
    def leader_killed(self) -> Iterator[None]:
        """Kills the leader with SIGKILL, and restarts it after the block."""
        self.leader().kill()
        yield
        self.start()

    def outlast_session(self, ttl_seconds: int) -> None:
        """Waits for a new session to expire. By then, every older unrenewed session with this TTL has also expired."""
        session = self.put("session/create", {"TTL": f"{ttl_seconds}s"})["ID"]
        wait_for("a session to expire", lambda: not self.get(f"session/info/{session}"))
