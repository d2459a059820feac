"""Runs two agents with tokens, services and DNS. One of them stays on the old release."""

import json

from consul_checks import machines
from harness import run, wait_for

from .clients import Consul, retry_call
from .cluster import Cluster, Service, check_rejected
from .workload import Workload

HOSTS = {"staying-agent": "127.0.0.11", "moving-agent": "127.0.0.12"}
RULES = "\n".join(f'{kind}_prefix "" {{ policy = "write" }}' for kind in ("key", "node", "service", "session"))


def create_token(cluster: Cluster, management: str) -> str:
    def put(path: str, body: object) -> str:
        return cluster.curl(cluster.nodes[0], path, "-XPUT", f"-HX-Consul-Token: {management}", "-d", json.dumps(body))

    put("/v1/acl/policy", {"Name": "app", "Rules": RULES})
    return json.loads(put("/v1/acl/token", {"Policies": [{"Name": "app"}]}))["SecretID"]


class Agents:
    """Two agents. Each is started with `line` and a config file that combines `settings` with its own settings."""

    def __init__(self, cluster: Cluster, management: str, line: list[str], settings: dict[str, object]) -> None:
        token = create_token(cluster, management)
        self.services: list[str] = []
        for name, bridge, group in zip(HOSTS, machines.BRIDGE, (cluster.staying, cluster.moving)):
            own = {
                "node_name": name,
                "data_dir": str(cluster.lab.directory / name),
                "client_addr": HOSTS[name],
                "advertise_addr": bridge,
                "acl": {"enabled": True, "tokens": {"agent": token, "dns": token}},
                # Leaving the cluster would invalidate the agent's sessions.
                "leave_on_terminate": False,
            }
            file = cluster.lab.directory / f"{name}.json"
            file.write_text(json.dumps(settings | own))
            group.append(Service(cluster.lab, name, [*line, f"--config-file={file}"]))
            group[-1].start(cluster.initial)
        self.clients = [Consul(name, host, token) for name, host in HOSTS.items()]

    def workload(self) -> Workload:
        return Workload("consul", *self.clients)

    def check_acls(self) -> None:
        for client in self.clients:
            check_rejected("Permission denied", lambda it=client: it.api.kv.put("forbidden", "", token="anonymous"))

    def verify(self) -> None:
        """Registers a new service on both agents, and checks that both resolve it as well as the first service."""
        name = f"web{len(self.services)}"
        self.services.append(name)
        health = {"TTL": "24h", "Status": "passing"}
        for client in self.clients:
            retry_call("a registration", lambda it=client: it.api.agent.service.register(name, check=health))
        for host in HOSTS.values():
            for service in (self.services[0], name):
                dig = ["dig", "+short", f"@{host}", "-p8600", f"{service}.service.consul"]
                wait_for(f"{service} in DNS at {host}", lambda it=dig: set(run(*it).split()) == set(machines.BRIDGE))
