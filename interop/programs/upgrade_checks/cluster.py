"""Code shared by the clusters: processes that can run any release, and operator commands."""

import abc
import json
import re
import shutil
import socket
import ssl
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from consul_checks import machines
from harness import Lab, Process, check, run, wait_for

from .history import MARK
from .workload import Workload

# Use small files, so that each release has to read checkpoints and segments written by the other.
SMALL_FILES = ["--checkpoint-bytes=65536", "--segment-bytes=1048576"]
ENCRYPTION = "--encryption-key-file=master.key"
INITIAL_MEMBERS = (1, 2, 3)
SPARE = 4
METADATA_GROUP = 0
DEFAULT_GROUP = 1


def address(number: int) -> str:
    return f"10.0.0.{number}"


def check_rejected(reason: str, call: Callable[[], object]) -> None:
    """Checks that a call fails with `reason`. Other errors, such as timeouts, are retried. Success fails the test."""

    def attempt() -> str:
        try:
            return f"a success: {call()}"
        except Exception as error:
            check(reason in repr(error), repr(error))
            return reason

    outcome = wait_for(f"the error `{reason}`", attempt)
    check(outcome == reason, f"expected `{reason}`, got {outcome}")


def files_with_plaintext(directory: Path) -> list[str]:
    # Ignore the exit status, since the node may delete files while grep is running.
    return subprocess.run(["grep", "-rlF", MARK, directory], capture_output=True, text=True).stdout.split()


class Release:
    """A release's binary and its `consul` symlink. `version` is the highest cluster version that it supports."""

    def __init__(self, lab: Lab, name: str, program: Path, version: int) -> None:
        self.name = name
        self.version = version
        self.bin = lab.bin / name
        self.bin.mkdir()
        self.trimaran = Path(shutil.copy(program, self.bin / "trimaran"))
        (self.bin / "consul").symlink_to("trimaran")


@dataclass
class Releases:
    """The releases before the previous one (oldest first), the previous release, and the release under test."""

    earlier: list[Release]
    old: Release
    new: Release


class Service:
    """A server, agent or proxy. Its command line is the same for all releases."""

    def __init__(self, lab: Lab, name: str, line: list[str]) -> None:
        self.lab = lab
        self.name = name
        self.line = line
        self.enter: list[str] = []
        self.release: Release
        self.process: Process

    def start(self, release: Release) -> None:
        self.release = release
        command = [*self.enter, release.bin / self.line[0], *self.line[1:]]
        # `consul` has no flag for the master key.
        variables = {"TRIMARAN_ENCRYPTION_KEY_FILE": "master.key"} if self.line[0] == "consul" else {}
        self.process = self.lab.start(self.name, command, variables, cwd=self.lab.directory)

    def check_running(self) -> None:
        check(self.process.is_running(), f"{self.name} exited:\n{self.process.own_output()[-2000:]}")

    def stop(self) -> None:
        self.check_running()
        check(self.process.stop() == 0, f"{self.name} did not stop cleanly")

    def kill(self) -> None:
        self.check_running()
        self.process.kill()


class Node(Service):
    """A server on its own machine. `url` is its etcd API endpoint, as seen from that machine."""

    def __init__(self, lab: Lab, name: str, line: list[str], number: int, url: str, peer_url: str) -> None:
        super().__init__(lab, name, line)
        self.enter = machines.enter(number)
        self.host = address(number)
        self.url = url
        self.peer_url = peer_url
        self.data = lab.directory / name / "trimaran"
        self.data.parent.mkdir(exist_ok=True)


class Cluster(abc.ABC):
    """A three-member cluster with TLS, access control and encryption at rest.

    The clients, agents and proxies run outside the machines, on the bridge network.
    """

    # The ports on which every member must require a client certificate.
    tls_ports: tuple[int, ...]
    begins_on_first_release = False
    groups = 3
    # The clients must write to all other groups during each stage.
    idle_groups = frozenset({METADATA_GROUP, DEFAULT_GROUP})

    def __init__(self, lab: Lab, releases: Releases) -> None:
        self.lab = lab
        self.old = releases.old
        self.new = releases.new
        # The releases that the cluster runs before the upgrade under test, oldest first.
        self.past = [*releases.earlier, releases.old] if self.begins_on_first_release else [releases.old]
        self.initial = self.past[0]
        self.certs = lab.directory / "certs"
        # The credential flags for operator commands.
        self.credentials: list[str] = []
        # The agents and proxies that stay on the old release, and those that switch releases before the members do.
        self.staying: list[Service] = []
        self.moving: list[Service] = []
        for bridge in machines.BRIDGE:
            run("ip", "address", "add", f"{bridge}/24", "dev", "wire")
        run(self.initial.trimaran, "encryption", "keygen", lab.directory / "master.key")
        self.nodes = [self.node(number) for number in INITIAL_MEMBERS]

    @abc.abstractmethod
    def node(self, number: int) -> Node:
        """Configures the server for a machine."""

    @abc.abstractmethod
    def bootstrap(self) -> list[Workload]:
        """Bootstraps the cluster and starts its clients, using the initial release."""

    @abc.abstractmethod
    def successor(self, lost: Node) -> Node:
        """Prepares a replacement for a member that has lost its disk."""

    def verify(self) -> None:
        """Checks the features that are specific to this cluster. Called at each stage."""

    @abc.abstractmethod
    def check_access_control(self) -> None:
        """Checks that users and ACLs are enforced."""

    def check_protection(self) -> None:
        """Checks access control, TLS and encryption at rest. Called at each stage and after each restore."""
        self.check_access_control()
        wait_for("all members to report encryption", lambda: self.operate("encryption status").startswith("encrypted"))
        for node in self.nodes:
            check(not (files := files_with_plaintext(node.data)), f"{node.name} has plaintext in {files}")
            for port in self.tls_ports:
                check_rejected("CERTIFICATE_REQUIRED", lambda: self._connect_without_certificate(node.host, port))

    def _connect_without_certificate(self, host: str, port: int) -> bytes:
        context = ssl.create_default_context(cafile=self.certs / "ca.crt")
        with context.wrap_socket(socket.create_connection((host, port), 30), server_hostname=host) as connection:
            # In TLS 1.3, the client only learns that it was rejected when it reads.
            return connection.recv(1)

    def check_old_commands(self) -> None:
        """Checks that the old CLI can administer the new members through their local socket."""
        check(self.nodes[0].name in self.command(self.old, "member list"), "the old command lists no members")
        self.command(self.old, "ctl endpoint status")
        self.command(self.old, f"snapshot save {self.lab.directory}/by-old.snap")

    def restore_flags(self, node: Node) -> list[str]:
        peers = ",".join(f"{it.name}={it.peer_url}" for it in self.nodes)
        own = [f"--name={node.name}", f"--data-dir={node.data}", f"--initial-advertise-peer-urls={node.peer_url}"]
        return [*own, f"--initial-cluster={peers}"]

    def issue(self, *certificates: str) -> None:
        """Creates a CA, the given certificates, and a client certificate for the operator."""
        for words in ("init", "client root", *certificates):
            run(self.initial.trimaran, "certs", *words.split(), f"--dir={self.certs}")
        self.credentials = self.tls("root")

    def tls(self, name: str) -> list[str]:
        own = self.certs / name
        return ["--cacert", f"{self.certs}/ca.crt", "--cert", f"{own}.crt", "--key", f"{own}.key"]

    def kazoo_tls(self, name: str) -> dict[str, object]:
        own = self.certs / name
        return {"use_ssl": True, "ca": f"{self.certs}/ca.crt", "certfile": f"{own}.crt", "keyfile": f"{own}.key"}

    def command(self, release: Release, words: str, at: Node | None = None) -> str:
        """Runs a command on a member's machine."""
        node = at or self.nodes[0]
        flags = [f"--endpoints={node.url}", "--dial-timeout=10s", "--command-timeout=60s", *self.credentials]
        return run(*node.enter, release.trimaran, *flags, *words.split(), timeout=180)

    def operate(self, words: str) -> str:
        """Runs a command with the release that is installed on the first machine."""
        return self.command(self.nodes[0].release, words)

    def curl(self, node: Node, path: str, *flags: str, by_socket: bool = False) -> str:
        target = [*self.credentials, node.url + path]
        if by_socket:
            target = ["--unix-socket", f"{node.data}/member/trimaran.sock", f"http://localhost{path}"]
        return run(*node.enter, "curl", "-sS", "--fail-with-body", "--noproxy", "*", "-m60", *flags, *target)

    def start(self, release: Release) -> None:
        for node in self.nodes:
            node.start(release)
        self.wait_until_healthy()

    def wait_until_ready(self) -> None:
        for node in self.nodes:
            probe = lambda it=node: not it.process.is_running() or self.curl(it, "/readyz")
            wait_for(f"{node.name} to be ready", probe)
            node.check_running()

    def wait_until_healthy(self) -> None:
        """Waits for the cluster to become healthy, following the steps in the upgrade guide."""
        self.wait_until_ready()
        self.operate("status --wait")

    def member_ids(self) -> set[int]:
        return {member["ID"] for member in json.loads(self.operate("member list -w json"))["members"]}

    def shards(self) -> list[dict[str, str]]:
        """Returns the rows of `shard list`, keyed by column heading."""
        headings, *rows = (re.split(r"  +", line) for line in self.operate("shard list").splitlines())
        return [dict(zip(headings, row)) for row in rows]

    def holds_all_shards(self) -> bool:
        """Returns true if every member has a replica of every shard and no shard is moving."""
        shards = self.shards()
        for shard in shards:
            holders = list(shard.values())[4]
            check(sorted(re.split("[, ]+", holders)) == sorted(node.name for node in self.nodes), str(shards))
        return bool(shards)

    def leader(self, shard: int) -> Node:
        """Returns the leader of the shard with this position in `shards`."""
        named = {node.name: node for node in self.nodes}
        return wait_for("the leader of a shard", lambda: named.get(self.shards()[shard]["LEADER"]))

    def has_versions(self, version: int) -> bool:
        """Checks that the cluster reports the versions that the test expects to be running."""
        status = self.operate("upgrade status")
        check(status.startswith(f"cluster version {version}"), status)
        for node in self.nodes:
            check(re.search(rf"\n{node.name} +\d+ +{node.release.version} ", status), status)
        return True
