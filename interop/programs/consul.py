"""Tests Consul clients against a local agent and a three-member cluster.

The tests kill the leader, partition and pause hosts, and compare the responses to random requests with a real Consul.
"""

import argparse
from pathlib import Path

import harness
from consul_checks import acl, balancers, command, compare, discovery, failover, go_client, hosts, locks, machines, tofu
from consul_checks.servers import Servers

# These parts share one cluster and one agent on this host.
PARTS = {
    "compare": compare.test,
    "command": command.test,
    "go": go_client.test,
    "prometheus": discovery.test,
    "traefik": balancers.test_traefik,
    "haproxy": balancers.test_haproxy,
    "tofu": tofu.test,
}
# Each of these parts gets a new cluster, and hosts that have their own network namespace and agent.
PARTS_WITH_HOSTS = {"hosts": hosts.test, "acl": acl.test, "locks": locks.test, "patroni": failover.test}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=[*PARTS, *PARTS_WITH_HOSTS], help="run only this part of the checks")
    return parser.parse_args()


def test(lab: harness.Lab, only: str | None) -> None:
    if only and machines.exist():
        flags = ["--consul-acl-default-policy=deny"] if only == "acl" else []
        PARTS_WITH_HOSTS[only](machines.start_servers(lab, *flags))
        return
    servers = Servers(lab)
    for name, part in PARTS.items():
        if only in (None, name):
            servers.start()
            part(servers)
            lab.kill_all()
    for name in PARTS_WITH_HOSTS:
        if only in (None, name):
            # Install dependencies first, since the simulated machines have no internet access.
            if name == "patroni":
                failover.install(lab)
            machines.run_part(lab, name)


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("consul", lambda lab: test(lab, arguments.only))
