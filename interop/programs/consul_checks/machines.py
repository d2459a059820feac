"""Provides hosts that each have their own network namespace and agent, and can be partitioned and paused.

The hosts are the machines created by `tests/machines.sh`. Two members listen on bridge addresses outside the machines,
and the third runs on the machine `WITH_MEMBER`.
"""

import os
import subprocess
import sys

import harness
from harness import Lab, check, run

from .servers import Agent, Servers
from .tools import Consul, program

BRIDGE, WITH_MEMBER = ("10.0.0.251", "10.0.0.252"), 4


def exist() -> bool:
    """Returns true if this process is running inside `tests/machines.sh`."""
    return "MACHINES" in os.environ


def enter(number: int) -> list[str]:
    """Returns the command prefix for running a command in a machine's network namespace."""
    return ["nsenter", f"--net=/run/netns/n{number}"]


def run_part(lab: Lab, name: str) -> None:
    """Re-executes this test inside `tests/machines.sh`, running only the given part."""
    harness.apt_install({"iproute2": "/usr/sbin/ip", "bind9-dnsutils": "dig", "curl": "curl"})
    program(lab, "consul")
    again = [harness.ROOT / "tests/machines.sh", sys.executable, "-B", sys.argv[0], lab.trimaran, f"--only={name}"]
    check(subprocess.run(again).returncode == 0, f"the part `{name}` failed")


def start_servers(lab: Lab, *flags: str) -> Servers:
    for address in BRIDGE:
        run("ip", "address", "add", f"{address}/24", "dev", "wire")
    servers = Servers(lab, "--insecure", *flags, hosts=(*BRIDGE, f"10.0.0.{WITH_MEMBER}"))
    servers.cluster.members[-1].enter = enter(WITH_MEMBER)
    servers.start()
    return servers


class Host:
    """A machine whose agent uses the default ports. `files` are written to the agent's configuration directory."""

    def __init__(self, servers: Servers, number: int, files: dict[str, str] | None = None) -> None:
        self.lab, self.name, self.address = servers.lab, f"host{number}", f"10.0.0.{number}"
        self.link, self.enter = f"n{number}", enter(number)
        self.consul = Consul(self.lab, "127.0.0.1:8500", self.enter)
        self.agent = Agent(servers.cluster, self.name, enter=self.enter)
        for name, text in (files or {}).items():
            (self.agent.files / name).write_text(text)
        self.agent.start()

    def cut_off(self) -> None:
        """Silently drops all packets to and from the host. ARP is disabled too, so the host only sees timeouts."""
        run(*self.enter, "ip", "link", "set", "eth0", "arp", "off")
        run("ip", "link", "set", self.link, "nomaster")

    def reconnect(self) -> None:
        run("ip", "link", "set", self.link, "master", "wire")
        run(*self.enter, "ip", "link", "set", "eth0", "arp", "on")

    def resolve(self, name: str) -> list[str]:
        """Resolves a name through the host's agent and returns the addresses."""
        return sorted(run(*self.enter, "dig", "+short", "@127.0.0.1", "-p", "8600", name).split())
