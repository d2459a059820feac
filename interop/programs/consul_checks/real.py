"""Starts a real Consul to compare with: one server, and client agents."""

from __future__ import annotations

import json

from harness import Command, Lab, free_port, wait_for

from .servers import call
from .tools import program


class RealAgent:
    """A running agent at the IP address `host`, with Consul's default timing. `enter` is the prefix of its command."""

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
        # The server registers the node, and then the agent completes it.
        node = lambda: (call(self.address, "GET", f"catalog/node/{name}") or {}).get("Node", {})
        wait_for(f"Consul's {name}", lambda: node().get("TaggedAddresses") and self.is_alive(name))

    def is_alive(self, name: str) -> bool:
        return any(it["Status"] == "passing" for it in call(self.address, "GET", f"health/node/{name}"))


def start_real_server(lab: Lab, host: str) -> RealAgent:
    """It has the name of our first member."""
    return RealAgent(lab, "n1", host, server=True, bootstrap=True)
