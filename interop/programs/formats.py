"""Compares how Trimaran and the original programs read generated `zoo.cfg` files, ACL policies and `txn` scripts."""

import argparse
from pathlib import Path

import harness
from format_checks import policies, txn, zoo_cfg
from format_checks.verdicts import report

PARTS = {
    "zoo.cfg": ("zoo.cfg files mean what they mean to Java", zoo_cfg.compare),
    "policies": ("ACL policies grant what they grant in Consul", policies.compare),
    "txn": ("txn scripts do what they do in etcdctl", txn.compare),
}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="path to the trimaran binary; must be the first argument")
    parser.add_argument("--only", choices=PARTS, help="compare only this kind of input")
    parser.add_argument("--count", type=int, default=1000, help="number of inputs of each kind")
    parser.add_argument("--seed", type=int, default=0, help="seed of the first input; the others follow it")
    return parser.parse_args()


def test(lab: harness.Lab, only: str | None, seeds: range) -> None:
    for name, (claim, compare) in PARTS.items():
        if only in (None, name):
            with harness.step(f"{len(seeds)} {claim}"):
                report(list(compare(lab, seeds)))
            lab.kill_all()


if __name__ == "__main__":
    arguments = parse_arguments()
    seeds = range(arguments.seed, arguments.seed + arguments.count)
    harness.main("formats", lambda lab: test(lab, arguments.only, seeds))
