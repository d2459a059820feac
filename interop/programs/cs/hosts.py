"""Two hosts register the same service id, each through its own proxy on 127.0.0.1:8500.

The hosts are machines of `tests/machines.sh`. The members run beside them, at three addresses of the bridge.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import harness
from harness import Lab, check, run, step, wait_for

from .instances import web_server
from .servers import Servers
from .tools import program

MEMBERS = ("10.0.0.251", "10.0.0.252", "10.0.0.253")
# `localhost` means the host that registers the check.
SERVICE = {"name": "web", "port": 8080, "check": {"http": "http://localhost:8080/", "interval": "1s"}}


class Host:
    """A machine with a proxy and a web server."""

    def __init__(self, servers: Servers, number: int) -> None:
        self.lab, self.name, self.address = servers.lab, f"host{number}", f"10.0.0.{number}"
        self.enter = ["nsenter", f"--net=/run/netns/n{number}"]
        self.node = f"host-10-0-0-{number}"
        self.lab.start(f"{self.name}-proxy", [*self.enter, *servers.proxy_command("127.0.0.1:8500")])
        self.web = self.lab.start(self.name, [*self.enter, *web_server(self.lab, self.name, 8080, self.address)])
        wait_for(f"the proxy of {self.name}", lambda: self.consul("catalog", "services"))

    def consul(self, *words: str | Path) -> str:
        return run(*self.enter, program(self.lab, "consul"), *words, timeout=120)

    def wait_for_instances(self, *hosts: Host, only_passing: bool = False) -> None:
        """Waits until this host finds `web` on exactly these hosts."""

        def are_found() -> bool:
            found = json.loads(self.consul("watch", "-type=service", "-service=web", f"-passingonly={only_passing}"))
            instances = sorted((it["Node"]["Node"], it["Node"]["Address"], it["Service"]["ID"]) for it in found)
            check(instances == [(host.node, host.address, "web") for host in hosts], f"found {instances}")
            return True

        wait_for(f"instances on {[host.name for host in hosts]}", are_found)


def scenario(lab: Lab) -> None:
    for address in MEMBERS:
        run("ip", "address", "add", f"{address}/24", "dev", "wire")
    servers = Servers(lab, "--insecure", hosts=MEMBERS)
    definition = lab.directory / "web.json"
    definition.write_text(json.dumps({"service": SERVICE}))
    with step("two hosts register the same service id through their proxies, and both instances are healthy"):
        servers.start()
        first, second = Host(servers, 1), Host(servers, 2)
        for host in (first, second):
            host.consul("services", "register", definition)
        first.wait_for_instances(first, second, only_passing=True)
    with step("leader and one web server killed: only the instance on that host fails"), servers.leader_killed():
        first.web.kill()
        first.wait_for_instances(second, only_passing=True)
        second.wait_for_instances(first, second)
    with step("next leader killed: a host deregisters only its own instance"), servers.leader_killed():
        second.consul("services", "deregister", "-id=web")
        first.wait_for_instances(first)


def test(lab: Lab) -> None:
    if "MACHINES" in os.environ:
        scenario(lab)
        return
    # The machines cannot reach a registry.
    harness.apt_install({"iproute2": "/usr/sbin/ip"})
    program(lab, "consul")
    again = [harness.ROOT / "tests/machines.sh", sys.executable, "-B", sys.argv[0], lab.trimaran, "--only=hosts"]
    check(subprocess.run(again).returncode == 0, "the part with two hosts has failed")
