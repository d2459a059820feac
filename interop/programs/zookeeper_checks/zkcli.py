"""Runs the ZooKeeper command-line client, passing commands on standard input."""

import subprocess

from harness import Lab, check, step

from .servers import Ensemble, digest
from .tools import java

# Pairs of a command and a string that its output must contain.
SCRIPT = [
    ("create /cli one", "Created /cli"),
    ("create -s /cli/s- x", "Created /cli/s-0000000000"),
    ("create -e /cli/ephemeral", "Created /cli/ephemeral"),
    ("create -c /cli/container", "Created /cli/container"),
    ("create -t 600000 /cli/ttl", "Created /cli/ttl"),
    ("create /cli", "Node already exists: /cli"),
    ("ls /cli", "[container, ephemeral, s-0000000000, ttl]"),
    ("ls -R /zookeeper", "/zookeeper/quota"),
    ("get -w /cli", "one"),
    ("set -v 0 /cli two", "type:NodeDataChanged path:/cli"),
    ("set -v 0 /cli three", "version No is not valid"),
    ("stat /cli", "dataVersion = 1"),
    ("getAllChildrenNumber /cli", "\n4\n"),
    ("getEphemerals /cli", "[/cli/ephemeral]"),
    ("addWatch -m PERSISTENT_RECURSIVE /cli", ""),
    ("delete /cli/ttl", "type:NodeDeleted path:/cli/ttl"),
    ("removewatches /cli -a", "type:PersistentWatchRemoved path:/cli"),
    (f"create /cli/secret hidden digest:{digest('user:password')}:cdrwa", "Created /cli/secret"),
    ("get /cli/secret", "Insufficient permission : /cli/secret"),
    ("addauth digest user:password", ""),
    ("whoami", "digest: user"),
    # Setting a quota requires the ADMIN permission on every znode in the subtree.
    ("setAcl /cli/secret world:anyone:ra", ""),
    ("getAcl /cli/secret", "'world,'anyone\n: ra\n"),
    ("setquota -n 10 /cli", ""),
    ("listquota /cli", "Output stat for /cli count=5,"),
    ("delquota /cli", ""),
    ("sync /cli", "Sync is OK"),
    ("config", "version="),
    ("deleteall /cli", ""),
    ("stat /cli", "Node does not exist: /cli"),
    ("ls /zookeeper", "[config, quota]"),
]


def run_commands(lab: Lab, hosts: str, *commands: str) -> str:
    """Returns the combined stdout and stderr, since the client prints some results to stderr."""
    client = java(lab, "zookeeper", "org.apache.zookeeper.ZooKeeperMain", "-server", hosts)
    script = "\n".join([*commands, "quit\n"])
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return str(subprocess.run(client, input=script, text=True, timeout=120, check=False, **options).stdout)


def test(ensemble: Ensemble) -> None:
    with step(f"zkCli: {len(SCRIPT)} commands"):
        output = run_commands(ensemble.lab, ensemble.hosts, *(command for command, _ in SCRIPT))
        missing = [(command, expected) for command, expected in SCRIPT if expected not in output]
        check(not missing, f"missing: {missing}\nin the output:\n{output}")
