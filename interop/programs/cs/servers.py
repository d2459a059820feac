"""Starts our cluster with its listeners for Consul's clients and a proxy before it, and a real Consul."""

from __future__ import annotations

import contextlib
import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness import Cluster, Failure, Lab, Member, Process, free_port, wait_for

from .tools import program


def call(address: str, method: str, path: str, body: object = None) -> Any:
    """Sends a request to `/v1/PATH`, with `body` as JSON. Returns the JSON of the response, if it has any."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"http://{address}/v1/{path}", data, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        raise Failure(f"{method} {path}: {error.code} {error.read().decode()}") from None


def start_real_consul(lab: Lab, name: str) -> tuple[Process, int, int]:
    """Starts a Consul with one server and no disk, and returns it with its ports for HTTP and DNS."""
    ports = {kind: free_port() for kind in ("http", "dns", "server", "serf_lan")}
    settings = {"ports": {**ports, "serf_wan": -1, "grpc": -1}, "connect": {"enabled": False}, "log_level": "info"}
    configuration = lab.directory / f"{name}.json"
    configuration.write_text(json.dumps({**settings, "disable_update_check": True}))
    # The name that a caller on loopback has in our cluster.
    command = [program(lab, "consul"), "agent", "-dev", "-node=host-127-0-0-1", f"-config-file={configuration}"]
    server = lab.start(name, command)
    wait_for("Consul to start", lambda: call(f"127.0.0.1:{ports['http']}", "GET", "health/service/consul?passing"))
    return server, ports["http"], ports["dns"]


class Servers:
    """Three members that serve Consul's API and DNS, and a proxy at `address`.

    `http` and `dns` map each member to the `HOST:PORT` of its listener. `hosts` are the members' IP addresses.
    """

    def __init__(self, lab: Lab, *flags: str, hosts: tuple[str, ...] = ("127.0.0.1",) * 3) -> None:
        self.lab, self.cluster = lab, Cluster(lab)
        self.address, self.proxy = f"127.0.0.1:{free_port()}", None
        self.http: dict[Member, str] = {}
        self.dns: dict[Member, str] = {}
        for member, host in zip(self.cluster.members, hosts, strict=True):
            member.address, peer, self.http[member], self.dns[member] = (f"{host}:{free_port()}" for _ in range(4))
            member.url, member.peer_url = f"http://{member.address}", f"http://{peer}"
        peers = ",".join(f"{member.name}={member.peer_url}" for member in self.cluster.members)
        for member in self.cluster.members:
            member.flags = [
                f"--initial-cluster={peers}",
                f"--listen-consul-urls=http://{self.http[member]}",
                f"--listen-dns-urls=dns://{self.dns[member]}",
                *flags,
            ]

    def start(self) -> None:
        """Starts the members that are not running and the proxy, and waits until all serve requests."""
        self.cluster.start()
        if not (self.proxy and self.proxy.is_running()):
            self.proxy = self.lab.start("proxy", self.proxy_command(self.address))
        for address in (*self.http.values(), self.address):
            wait_for(f"{address} to serve Consul's clients", lambda it=address: call(it, "GET", "catalog/services"))

    def proxy_command(self, address: str) -> list[str]:
        endpoints = ",".join(member.address for member in self.cluster.members)
        return [str(self.lab.trimaran), "proxy", f"--listen={address}", f"--endpoints={endpoints}"]

    def get(self, path: str) -> Any:
        return call(self.address, "GET", path)

    def put(self, path: str, body: object = None) -> Any:
        return call(self.address, "PUT", path, body)

    def leader(self) -> Member:
        """The leader of the keyspace `consul`, which may differ from the leader of etcd's keyspace."""

        def is_leader(member: Member) -> bool:
            return member.peer_url == f"http://{call(self.http[member], 'GET', 'status/leader')}"

        return wait_for("a leader", lambda: next(filter(is_leader, self.cluster.running()), None))

    @contextlib.contextmanager
    def leader_killed(self) -> Iterator[None]:
        """Sends SIGKILL to the leader, and starts it again after the block."""
        self.leader().kill()
        yield
        self.start()

    def outlast_session(self, ttl_seconds: int) -> None:
        """Waits until a new session has expired: so has every older one with this TTL that is not renewed."""
        session = self.put("session/create", {"TTL": f"{ttl_seconds}s"})["ID"]
        wait_for("a session to expire", lambda: not self.get(f"session/info/{session}"))
