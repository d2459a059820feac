"""Consul's clients run against three members behind a proxy while the leader is killed, and random requests are
compared with a real Consul.
"""

from __future__ import annotations

import argparse
from pathlib import Path

import harness
from cs import balancers, command, compare, discovery, failover, go_client, hosts, tofu
from cs.servers import Servers

PARTS = {
    "compare": compare.test,
    "command": command.test,
    "go": go_client.test,
    "prometheus": discovery.test,
    "traefik": balancers.test_traefik,
    "haproxy": balancers.test_haproxy,
    "tofu": tofu.test,
    "patroni": failover.test,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path of the program; must be the first argument")
    parser.add_argument("--only", choices=[*PARTS, "hosts"], help="run one part of the checks")
    return parser.parse_args()


def test(lab: harness.Lab, only: str | None) -> None:
    servers = Servers(lab)
    for name, part in PARTS.items():
        if only in (None, name):
            servers.start()
            part(servers)
            lab.kill_all()
    if only in (None, "hosts"):
        hosts.test(lab)


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("consul", lambda lab: test(lab, arguments.only))
