"""Tests ZooKeeper clients against a three-member cluster while the leader is killed.

Also compares the responses to random requests with a real ZooKeeper.
"""

import argparse
from pathlib import Path

import harness
from zookeeper_checks import compare, curator, go_client, hdfs, kafka, kazoo_client, members, move, zkcli
from zookeeper_checks.servers import Ensemble

PARTS = {
    "compare": compare.test,
    "kazoo": kazoo_client.test,
    "zkcli": zkcli.test,
    "members": members.test,
    "kafka": kafka.test,
    "kafka-sasl": kafka.test_with_sasl,
    "move": move.test,
    "curator": curator.test,
    "hdfs": hdfs.test,
    "go": go_client.test,
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="run only this part of the checks")
    return parser.parse_args()


def test(lab: harness.Lab, only: str | None) -> None:
    ensemble = Ensemble(lab)
    with harness.step("three members serve the ZooKeeper API"):
        ensemble.start()
    for name, part in PARTS.items():
        if only in (None, name):
            part(ensemble)


if __name__ == "__main__":
    arguments = parse_arguments()
    harness.main("zookeeper", lambda lab: test(lab, arguments.only))
