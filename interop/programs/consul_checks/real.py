"""Starts a real Consul server and client agents to compare against."""

import json

from harness import Command, Lab, free_port, wait_for

from .servers import call
from .tools import program


class RealAgent:
    """A running Consul agent on the IP address `host`, with default timing. `enter` is a prefix for its command."""

    def __init__(self, lab: Lab, name: str, host: str, enter: Command = (), **settings: object) -> None:
        ports = {kind: free_port() for kind in ("http", "server", "serf_lan")}
        self.address, self.gossip = f"{host}:{ports['http']}", f"{host}:{ports['serf_lan']}"
        settings |= {
            "node_name": name,
            "data_dir": str(lab.directory / f"real-{name}"),
            "bind_addr": host,
            "client_addr": host,
            "ports": {**ports, "dns": -1, "serf_wan": -1},
            "disable_update_check": True,
        }
        configuration = lab.directory / f"real-{name}.json"
        configuration.write_text(json.dumps(settings))
        command = [*enter, program(lab, "consul"), "agent", f"-config-file={configuration}"]
        self.process = lab.start(f"real-{name}", command)
        # The server registers the node first, and the agent then fills in its details.
        node = lambda: (call(self.address, "GET", f"catalog/node/{name}") or {}).get("Node", {})
        wait_for(f"Consul's {name}", lambda: node().get("TaggedAddresses") and self.is_alive(name))

    def is_alive(self, name: str) -> bool:
        return any(it["Status"] == "passing" for it in call(self.address, "GET", f"health/node/{name}"))


def start_real_server(lab: Lab, host: str) -> RealAgent:
    """Starts a Consul server with the same name as our first member."""
    return RealAgent(lab, "n1", host, server=True, bootstrap=True)
