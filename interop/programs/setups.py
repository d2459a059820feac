"""Tests ten setups modeled on public deployments. Each must start, pass its probes and survive a rolling restart.

Each start is preceded by a dry run, which must give the same result. The changes that each setup needs are listed in
`docs/reference/zookeeper-compatibility.md` and `docs/reference/consul-compatibility.md`.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

import harness
from consul_checks import machines
from consul_checks.tools import program
from public import consul, consul_acl, consul_helm, ensemble, hosts, zookeeper, zookeeper_operators

SETUPS = {
    "pulsar": zookeeper.pulsar,
    "clickhouse": zookeeper.clickhouse,
    "confluent": zookeeper.confluent,
    "bitnami": zookeeper.bitnami,
    "strimzi": zookeeper_operators.strimzi,
    "pravega": zookeeper_operators.pravega,
    "consul-demo": consul.demo,
    "consul-acl": consul_acl.tutorial,
    "consul-helm": consul_helm.chart,
    "nomad": consul.nomad,
}
PACKAGES = {
    "iproute2": "/usr/sbin/ip",
    "bind9-dnsutils": "dig",
    "curl": "curl",
    "netcat-openbsd": "nc.openbsd",
    "socat": "socat",
    "openssl": "openssl",
    "default-jre-headless": "keytool",
    "zookeeper": str(ensemble.ZK_SERVER),
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=SETUPS, help="run one setup")
    return parser.parse_args()


def test(lab: harness.Lab, only: str | None) -> None:
    # The simulated machines have no internet access, so the outer run installs everything.
    harness.apt_install(PACKAGES)
    ensemble.install(lab)
    program(lab, "consul")
    if only and machines.exist():
        SETUPS[only](hosts.Network(lab))
        return
    failed = []
    for name in [only] if only else SETUPS:
        print(name, flush=True)
        again = [harness.ROOT / "tests/machines.sh", sys.executable, "-B", sys.argv[0], lab.trimaran, f"--only={name}"]
        if subprocess.run(again, env={**os.environ, "MACHINE_COUNT": str(hosts.HOSTS_MAX)}).returncode != 0:
            failed.append(name)
    harness.check(not failed, f"these setups failed: {', '.join(failed)}")


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("setups", lambda lab: test(lab, arguments.only))
