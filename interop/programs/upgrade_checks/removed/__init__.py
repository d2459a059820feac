"""Tests what this release removes: `doctor` warns beforehand, and the replacements in the upgrade guide work."""

from harness import Lab, step

from ..cluster import Releases
from . import inventory, server, settings, zookeeper

CHECKS = {
    "every command and flag still exists, or is listed in the upgrade guide": inventory.check_commands,
    "every metric still exists, with the same type and labels": inventory.check_metrics,
    "`doctor` and `server` name the replacement for a removed flag, variable or file key": server.check_flags,
    "`doctor` reports the settings that now prevent startup, and accepts their fixes": settings.check_rejected_settings,
    "a cluster with custom quorums is rejected without damage, and its backup is restored": server.check_custom_quorums,
    "users replace --anonymous-etcd": server.check_anonymous_etcd,
    "`doctor` warns if --root-password-file would have no effect": server.check_disabled_authentication,
    "a filter or --audit-prefix replaces --audit-users": server.check_audit_users,
    "--insecure replaces `doctor --trust-peer-network`": server.check_trust_peer_network,
    "a zoo.cfg replaces the three ZooKeeper flags": zookeeper.check_flags,
    "the `java` wrapper or zoo.cfg replaces the script symlinks and shell files": zookeeper.check_scripts,
    "cluster version 1 is rejected without damage until the old release has raised it": server.check_cluster_version_1,
}


def test(lab: Lab, releases: Releases) -> None:
    for claim, check in CHECKS.items():
        with step(claim):
            check(lab, releases)
