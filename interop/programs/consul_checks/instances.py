"""Runs a small web server and registers it as a service instance."""

import sys
from pathlib import Path

from harness import Lab, free_port

from .servers import Servers


def web_server(lab: Lab, name: str, port: int) -> list[str | Path]:
    """Returns the command for a web server that serves `name` at `/` and a single sample at `/metrics`."""
    root = lab.directory / name
    root.mkdir(exist_ok=True)
    (root / "index.html").write_text(name)
    (root / "metrics").write_text("orders_total 1\n")
    return [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={root}", str(port)]


class Instance:
    """A running web server with the ID `SERVICE-NUMBER` and an HTTP check. `fields` are added to its registration."""

    def __init__(self, servers: Servers, service: str, number: int, **fields: object) -> None:
        self.servers, self.name, self.port = servers, f"{service}-{number}", free_port()
        self.start()
        probe = {"HTTP": f"http://127.0.0.1:{self.port}/", "Interval": "1s", "Timeout": "10s"}
        registration = {"ID": self.name, "Name": service, "Port": self.port, "Check": probe}
        servers.put("agent/service/register", {**registration, **fields})

    def start(self) -> None:
        self.process = self.servers.lab.start(self.name, web_server(self.servers.lab, self.name, self.port))

    def deregister(self) -> None:
        self.servers.put(f"agent/service/deregister/{self.name}")
