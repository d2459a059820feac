"""Helpers shared by the Consul setups: requests, membership checks and the rolling restart."""

import json
import shlex
from typing import Any

from harness import step

from .hosts import Host, soon

HAS_LEADER = """curl -sk ${CONSUL_HTTP_ADDR:-127.0.0.1:8500}/v1/status/leader | grep -E '".+"'"""


def install(host: Host, data: str) -> None:
    host.link("/opt/bin/consul")
    host.mkdir(data)
    host.probes = [HAS_LEADER]


def call(host: Host, path: str, put: object = None, token: str = "") -> Any:
    """Sends a GET request, or a PUT request with a body, from a host to its local agent."""
    words = ["curl", "-sS", "--fail-with-body", "-H", f"X-Consul-Token: {token}"]
    if "CONSUL_CACERT" in host.env:
        words += ["--cacert", host.env["CONSUL_CACERT"]]
    if put is not None:
        words += ["-X", "PUT", "-d", json.dumps(put)]
    words.append(f"{host.env.get('CONSUL_HTTP_ADDR', '127.0.0.1:8500')}/v1/{path}")
    return json.loads(host.sh(shlex.join(words)) or "null")


def resolve(host: Host, name: str, port: int = 8600) -> set[str]:
    return set(host.sh(f"dig +short +tries=1 @{host.address} -p {port} {name}").split())


def await_members(hosts: list[Host], token: str = "") -> None:
    """Waits until there are three voters and `consul members` shows each host as alive at its address."""

    def alive() -> dict[str, str]:
        rows = map(str.split, hosts[-1].sh(f"CONSUL_HTTP_TOKEN={token} consul members").splitlines())
        return {row[0]: row[1].partition(":")[0] for row in rows if "alive" in row}

    def voters() -> int:
        return sum(it["Voter"] for it in call(hosts[0], "operator/raft/configuration", token=token)["Servers"])

    soon("all members", lambda: alive() == {host.name: host.address for host in hosts})
    soon("three voters", lambda: voters() == 3)


def roll(hosts: list[Host], token: str = "") -> None:
    """Restarts each host as soon as the previous one has passed its probes and accepted a write."""
    with step("a rolling restart keeps the data and the members"):
        await_members(hosts, token)
        call(hosts[-1], "kv/kept/before", 1, token)
        for host in reversed(hosts):
            host.restart()
            soon(f"a write at {host.name}", lambda host=host: call(host, f"kv/kept/{host.name}", 1, token))
        expected = {"kept/before", *(f"kept/{host.name}" for host in hosts)}
        for host in hosts:
            soon(
                f"all keys at {host.name}", lambda host=host: set(call(host, "kv/kept/?keys", token=token)) == expected
            )
        await_members(hosts, token)
