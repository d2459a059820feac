"""Starts a Trimaran cluster with ZooKeeper listeners, and a real ZooKeeper to compare against."""

import base64
import contextlib
import hashlib
import socket
from collections.abc import Iterator

from harness import Cluster, Command, Lab, Member, Process, check, free_port, wait_for

from .tools import java

SUPER_USER = "super:secret"
SASL_USER, SASL_PASSWORD = "kafka", "kafka-secret"


def digest(credentials: str) -> str:
    """Returns the ID for `user:password` in the `digest` ACL scheme."""
    hashed = base64.b64encode(hashlib.sha1(credentials.encode()).digest()).decode()
    return f"{credentials.partition(':')[0]}:{hashed}"


def report(port: int, field: str) -> str:
    """Returns a field from the `srvr` output, or an empty string if the server is not serving requests."""
    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        connection.sendall(b"srvr")
        return connection.makefile().read().partition(f"{field}: ")[2].partition("\n")[0]


def mode(port: int) -> str:
    return report(port, "Mode")


def start_real_zookeeper(lab: Lab, name: str, *java_flags: str) -> tuple[Process, int]:
    """Starts a standalone ZooKeeper server, and returns its process and port."""
    port = free_port()
    configuration = lab.directory / f"{name}.cfg"
    configuration.write_text(
        f"tickTime=2000\ndataDir={lab.directory / name}\nclientPort={port}\nclientPortAddress=127.0.0.1\n"
        "admin.enableServer=false\nforceSync=no\nextendedTypesEnabled=true\n"
        f"DigestAuthenticationProvider.superDigest={digest(SUPER_USER)}\n"
    )
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    server = lab.start(name, java(lab, "zookeeper", *java_flags, main, configuration))
    wait_for("ZooKeeper to start", lambda: mode(port))
    return server, port


class Ensemble:
    """Three members that serve the ZooKeeper API."""

    def __init__(self, lab: Lab) -> None:
        users = lab.directory / "users.jaas"
        users.write_text(
            "Server {\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n"
            f'  user_{SASL_USER}="{SASL_PASSWORD}";\n}};\n'
        )
        self.lab = lab
        self.cluster = Cluster(lab, f"--zookeeper-sasl-users={users}", f"--zookeeper-super-digest={digest(SUPER_USER)}")
        self.ports = {member: free_port() for member in self.cluster.members}
        for member, port in self.ports.items():
            member.flags.append(f"--listen-zookeeper-urls=tcp://127.0.0.1:{port}")
        self.hosts = ",".join(map(self.address, self.ports))

    def address(self, member: Member) -> str:
        return f"127.0.0.1:{self.ports[member]}"

    def start(self) -> None:
        """Starts any members that are not running, and waits until all serve requests."""
        self.cluster.start()
        for member, port in self.ports.items():
            wait_for(f"{member.name} to serve the ZooKeeper API", lambda port=port: mode(port))
        self.leader()

    def leader(self) -> Member:
        """Returns the leader of the `zookeeper` keyspace, which may differ from the leader of the etcd keyspace."""
        leaders = lambda: [it for it in self.cluster.running() if mode(self.ports[it]) == "leader"]
        return wait_for("a leader", leaders)[0]

    def hosts_from_leader(self) -> str:
        """Returns all addresses, starting with the leader's."""
        leader = self.leader()
        return ",".join(map(self.address, sorted(self.ports, key=lambda member: member is not leader)))

    @contextlib.contextmanager
    def leader_killed(self) -> Iterator[None]:
        """Kills the leader with SIGKILL, and restarts it after the block."""
        self.leader().kill()
        yield
        self.start()

    def run_client(self, name: str, command: Command) -> None:
        """Runs a client with two additional arguments: the server addresses (leader first) and a file path.

        When the client prints "kill the leader", this method kills the leader and creates the file.
        """
        killed = self.lab.directory / f"{name}.leader-killed"
        client = self.lab.start(name, [*command, self.hosts_from_leader(), killed])
        wait_for(f"{name} to be ready", lambda: "kill the leader" in client.output() or not client.is_running())
        with self.leader_killed():
            killed.touch()
            wait_for(f"{name} to end", lambda: not client.is_running())
        check(client.child.returncode == 0, f"{name} failed:\n{client.output()[-4000:]}")
