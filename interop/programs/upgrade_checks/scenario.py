"""The upgrade stages, which are the same for every cluster, and the checks that run after each stage."""

import contextlib
import itertools
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import check, run, step, wait_for

from . import history, replicas
from .cluster import ENCRYPTION, Cluster, Node, Release, check_rejected
from .workload import Writer


@dataclass
class Backup:
    """A backup file, and the writes that were acknowledged before it was saved."""

    file: Path
    acknowledged: dict[Writer, list[int]]


class Scenario:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.version = cluster.initial.version
        self.workloads = cluster.bootstrap()
        self.progress()
        # The backups from before each upgrade, oldest first.
        self.backups: list[Backup] = []
        self.states: list[history.Replica] = []
        self._shards_to_fail = itertools.cycle(range(len(cluster.shards())))

    def save_before_upgrade(self, release: Release) -> None:
        self.backups.append(self.save(release, f"before-upgrade-from-{release.name}"))
        # A backup contains every group.
        self.states = replicas.read_backup(self.backups[-1].file.read_bytes())

    def leave_earlier_release(self, release: Release, successor: Release) -> None:
        """Upgrades from one published release to the next, and finishes that upgrade.

        The restarts cannot use `stage`, because it reads the replicas through a socket that 0.1 does not have.
        """
        cluster = self.cluster
        self.save_before_upgrade(release)
        for node in cluster.nodes:
            with step(f"{node.name}: {release.name}, SIGTERM, {successor.name}"):
                node.stop()
                node.start(successor)
                cluster.wait_until_healthy()
                self.progress()
        for service in [*cluster.staying, *cluster.moving]:
            service.stop()
            service.start(successor)
        with self.stage(f"the {successor.name} release finishes the upgrade from {release.name}"):
            check(cluster.has_versions(release.version), f"the cluster is not at the version of {release.name}")
            cluster.operate("upgrade finish")
            self.version = successor.version

    def progress(self) -> None:
        """Waits until every client has completed another write, read, watch event and lock acquisition."""
        goals = {}
        for workload in self.workloads:
            goals |= workload.goals()
            workload.running.set()
        for what, is_reached in goals.items():
            wait_for(what, is_reached)

    @contextlib.contextmanager
    def stage(self, claim: str) -> Iterator[None]:
        """Runs a stage. The clients are active before, during and after the block, and then pause for the checks."""
        with step(claim):
            self.progress()
            yield
            self.cluster.wait_until_healthy()
            self.progress()
            for workload in self.workloads:
                workload.running.clear()
            wait_for("the versions of the members", lambda: self.cluster.has_versions(self.version))
            for workload in self.workloads:
                workload.verify()
            self.cluster.verify()
            self.cluster.check_protection()
            self.compare_replicas()

    def compare_replicas(self) -> None:
        # A member without a replica would forward another member's backup.
        wait_for("all members to hold all shards", self.cluster.holds_all_shards)
        before = self.states
        self.states = [replicas.agreed(self.cluster, state.group) for state in before]
        check(len(self.states) == self.cluster.groups, f"the groups are {self.states}")
        for earlier, later in zip(before, self.states):
            if later.group not in self.cluster.idle_groups:
                history.check_written(earlier, later)

    def switch(self, node: Node, release: Release, kill: bool) -> None:
        how = "kill -9" if kill else "SIGTERM"
        with self.stage(f"{node.name}: {node.release.name}, {how}, {release.name}"):
            if kill:
                node.kill()
            else:
                node.stop()
            # Every write now needs both remaining members, whichever release they run, and this member falls behind.
            self.progress()
            node.start(release)
        if len({it.release for it in self.cluster.nodes}) > 1:
            self.fail_leader_and_follower()

    def roll(self, release: Release, *nodes: Node) -> None:
        """Kills the members one at a time and starts them with `release`, all in a single stage."""
        with self.stage(f"{', '.join(node.name for node in nodes)}: kill -9, {release.name}"):
            for node in nodes:
                node.kill()
                self.progress()
                node.start(release)
                self.cluster.wait_until_healthy()

    def fail_leader_and_follower(self) -> None:
        """Kills the leader of a shard, and then a follower that runs the other release, if there is one.

        Each call picks the next shard, so that a cluster with several protocols loses a leader under each of them.
        """
        cluster = self.cluster
        shard = next(self._shards_to_fail)
        name = "{KEYSPACE}/{SHARD}".format_map(cluster.shards()[shard])
        with self.stage(f"a leader and a follower of {name} fail in a mixed-version cluster"):
            leader = cluster.leader(shard)
            self._crash(leader, "leader")
            successor = cluster.leader(shard)
            followers = [node for node in cluster.nodes if node is not successor]
            self._crash(max(followers, key=lambda node: node.release is not leader.release), "follower")

    def _crash(self, node: Node, role: str) -> None:
        with step(f"  kill -9 of the {role}, {node.name} ({node.release.name})"):
            node.kill()
            self.progress()
            node.start(node.release)
            self.cluster.wait_until_healthy()

    def move_agents_and_proxies(self, release: Release) -> None:
        if self.cluster.moving:
            with self.stage(f"{' and '.join(it.name for it in self.cluster.moving)}: {release.name}"):
                for service in self.cluster.moving:
                    service.stop()
                    service.start(release)

    def kill_all(self) -> None:
        for node in self.cluster.nodes:
            node.kill()
        for node in self.cluster.nodes:
            node.start(node.release)

    def replace(self, lost: Node) -> None:
        cluster = self.cluster
        with self.stage(f"{lost.name} loses its disk in a mixed-version cluster, and a new-release node replaces it"):
            before = cluster.member_ids()
            lost.kill()
            shutil.rmtree(lost.data.parent)
            self.progress()
            successor = cluster.successor(lost)
            cluster.nodes[cluster.nodes.index(lost)] = successor
            successor.start(cluster.new)
            cluster.wait_until_healthy()
            wait_for("the old member ID to be replaced", lambda: len(before ^ cluster.member_ids()) == 2)
        self.fail_leader_and_follower()

    def save(self, release: Release, name: str) -> Backup:
        acknowledged = {writer: writer.acknowledged.copy() for it in self.workloads for writer in it.writers}
        backup = Backup(self.cluster.lab.directory / f"{name}.snap", acknowledged)
        self.cluster.command(release, f"snapshot save {backup.file}")
        return backup

    def restore(self, backup: Backup, bump: int) -> None:
        """Restores the backup into a new-release cluster. The clients, agents and proxies keep running."""
        cluster = self.cluster
        for node in cluster.nodes:
            node.kill()
            shutil.rmtree(node.data)
            flags = [*cluster.restore_flags(node), ENCRYPTION, f"--bump-revision={bump}", "--mark-compacted"]
            restore = [cluster.new.trimaran, "ctl", "snapshot", "restore", backup.file, *flags]
            run(*node.enter, *restore, cwd=cluster.lab.directory)
        cluster.start(cluster.new)
        for writer, acknowledged in backup.acknowledged.items():
            stored = writer.stored()
            history.check_writes(acknowledged, stored)
            check(writer.acknowledged[-1] not in stored, f"{writer.folder} has a write from after the backup")
        cluster.check_protection()


def forward_back_forward(scenario: Scenario) -> None:
    """Checks that each release can start from the other's data, after both SIGTERM and SIGKILL."""
    cluster = scenario.cluster
    nodes = cluster.nodes
    scenario.move_agents_and_proxies(cluster.new)
    for node in nodes:
        scenario.switch(node, cluster.new, kill=node is nodes[1])
    scenario.move_agents_and_proxies(cluster.old)
    for node in nodes:
        scenario.switch(node, cluster.old, kill=node is not nodes[1])
    scenario.switch(nodes[0], cluster.new, kill=True)
    with scenario.stage("`upgrade finish` is rejected; kill -9 of all members in a mixed-version cluster"):
        check_rejected(nodes[2].name, lambda: cluster.operate("upgrade finish"))
        scenario.kill_all()
    scenario.replace(nodes[1])
    scenario.switch(nodes[2], cluster.new, kill=False)


def forward_back_forward_briefly(scenario: Scenario) -> None:
    """Takes the same route in fewer stages, for a cluster that only differs from another one in its history."""
    cluster = scenario.cluster
    nodes = cluster.nodes
    scenario.roll(cluster.new, *nodes)
    scenario.roll(cluster.old, *nodes)
    scenario.roll(cluster.new, nodes[0])
    scenario.replace(nodes[1])
    scenario.roll(cluster.new, nodes[2])


def test(cluster: Cluster) -> None:
    with step(f"the {cluster.initial.name} release serves the clients"):
        scenario = Scenario(cluster)
    for release, successor in itertools.pairwise(cluster.past):
        scenario.leave_earlier_release(release, successor)
    with step("the old release enforces TLS, access control and encryption, and saves a backup"):
        cluster.check_protection()
        scenario.save_before_upgrade(cluster.old)
    if cluster.begins_on_first_release:
        forward_back_forward_briefly(scenario)
    else:
        forward_back_forward(scenario)
    with scenario.stage("the old commands work with the new members"):
        cluster.check_old_commands()
    with scenario.stage("`upgrade finish`, immediately followed by kill -9 of all members"):
        cluster.operate("upgrade finish")
        scenario.version = cluster.new.version
        scenario.kill_all()
    with scenario.stage("old commands, and old agents and proxies that restart, work at the new cluster version"):
        for service in cluster.staying:
            service.kill()
            service.start(cluster.old)
        cluster.check_old_commands()
        last_backup = scenario.save(cluster.old, "last")
    scenario.move_agents_and_proxies(cluster.new)
    for workload in scenario.workloads:
        with step(f"{workload.keyspace}: {workload.summary()}; the rival only gets the lock once it is released"):
            workload.release_kept_lock()
    with step("the new release restores the backup from after the upgrade"):
        scenario.restore(last_backup, bump=10**9)
    for billions, backup in enumerate(reversed(scenario.backups), start=2):
        with step(f"the new release restores {backup.file.name}"):
            scenario.restore(backup, bump=billions * 10**9)
