"""Checks that this release removes nothing that the upgrade guide does not list."""

from harness import Lab, step

from ..cluster import Releases
from . import inventory

CHECKS = {
    "every command and flag still exists, or is listed in the upgrade guide": inventory.check_commands,
    "every metric still exists, with the same type and labels": inventory.check_metrics,
}


def test(lab: Lab, releases: Releases) -> None:
    for claim, check in CHECKS.items():
        with step(claim):
            check(lab, releases)
