"""A cluster configured with native flags: three APIs and protocols, shards, encryption, TLS, users, agents, proxies."""

import json

from harness import Failure, check, free_port, wait_for

from .agents import Agents
from .clients import Etcd, ZooKeeper
from .cluster import (
    ENCRYPTION,
    INITIAL_MEMBERS,
    METADATA_GROUP,
    SMALL_FILES,
    SPARE,
    Cluster,
    Node,
    Service,
    address,
    check_rejected,
)
from .workload import Workload

MACHINES = (*INITIAL_MEMBERS, SPARE)
ENDPOINTS = ",".join(f"{address(number)}:2379" for number in MACHINES)
LOGIN = "app:battery-staple"
# Longer than the test, so that the lease must survive without being renewed.
LEASE_SECONDS = 86400
SETUP = [
    "keyspace create orders --shards 2 --partition / --protocol paxos",
    "keyspace create zookeeper --protocol zab",
    "keyspace create consul",
    "role add app",
    "role grant-permission app readwrite a x",
    "role grant-permission app readwrite a x --keyspace orders",
    "role grant-permission app readwrite / --prefix --keyspace zookeeper",
    f"user add {LOGIN}",
    "user grant-role app app",
]
# Maps each command to its expected output.
OLD_COMMANDS = {
    "status --wait": "healthy",
    "member list": "n4",
    "ctl endpoint health --cluster -w json": '"health":true',
    "ctl endpoint status --cluster": address(SPARE),
    "ctl endpoint hashkv --cluster": address(SPARE),
    "upgrade status": "cluster version",
    "encryption status": "all files on all members are encrypted",
    "events": "lead",
    "service list": "web0",
    "keyspace create scratch --shards 2": "scratch",
    "put key value --keyspace scratch": "OK",
    "keyspace set scratch --shards 1 --yes": "scratch",
    "get key --keyspace scratch": "value",
    "shard list scratch": "n4",
    "del key --keyspace scratch": "1",
    "keyspace remove scratch": "scratch",
    "keyspace list": "orders",
    "ctl lease grant 5": "granted",
    "lock job echo locked": "locked",
    "auth user add guest:password": "created",
    "auth user remove guest": "deleted",
    "ctl alarm list -w json": "header",
    "ctl defrag": "defragment",
}


def serving(name: str, prefix: str = "") -> list[str]:
    files = {"cert": f"{name}.crt", "key": f"{name}.key", "trusted-ca": "ca.crt"}
    return [f"--{prefix}{flag}-file=certs/{file}" for flag, file in files.items()]


class Native(Cluster):
    tls_ports = (2379, 2380)
    groups = 6
    idle_groups = frozenset({METADATA_GROUP})
    # The revision of `default` at the previous stage, which every watch has already passed.
    earlier_revision = 0

    def node(self, number: int) -> Node:
        name = f"n{number}"
        host = address(number)
        peers = ",".join(f"n{it}=https://{address(it)}:2380" for it in INITIAL_MEMBERS)
        flags = [
            f"--name={name}",
            f"--data-dir={self.lab.directory / name}/trimaran",
            f"--initial-cluster={peers}" if number in INITIAL_MEMBERS else f"--join={address(1)}:2379,{address(3)}:2379",
            f"--listen-client-urls=https://{host}:2379",
            f"--listen-peer-urls=https://{host}:2380",
            f"--listen-zookeeper-urls=tls://{host}:2281",
            f"--listen-consul-urls=https://{host}:8501",
            *serving(name),
            *serving(name, "peer-"),
            "--client-cert-auth",
            "--trusted-proxy=proxy",
            "--root-password-file=root.password",
            "--bcrypt-cost=4",
            ENCRYPTION,
            *SMALL_FILES,
        ]
        line = ["trimaran", "server", *flags]
        return Node(self.lab, name, line, number, f"https://{host}:2379", f"https://{host}:2380")

    def bootstrap(self) -> list[Workload]:
        nodes = [f"node n{number} {address(number)}" for number in MACHINES]
        self.issue(*nodes, "node front 127.0.0.1", "client proxy", "client agent", "client app")
        password = self.lab.directory / "root.password"
        password.touch(0o600)
        password.write_text("correct-horse")
        self.start(self.initial)
        for words in SETUP:
            self.operate(words)
        self.lease = self.operate(f"lease grant {LEASE_SECONDS}").split()[1]
        self.operate(f"put leased value --lease {self.lease}")
        management = json.loads(self.curl(self.nodes[0], "/v1/acl/bootstrap", "-XPUT"))["SecretID"]
        agent = ["trimaran", "agent", f"--join={ENDPOINTS}", ENCRYPTION, *self.tls("agent")]
        self.agents = Agents(self, management, agent, {})
        orders = [
            self._proxy("staying-proxy", "orders", self.staying),
            self._proxy("moving-proxy", "orders", self.moving),
        ]
        return [
            Workload("default", self._etcd("direct", ENDPOINTS), self._proxy("proxy", "default", self.staying)),
            Workload("orders", *orders),
            Workload("zookeeper", self._zookeeper("kazoo1"), self._zookeeper("kazoo2")),
            self.agents.workload(),
        ]

    def _etcd(self, name: str, endpoints: str) -> Etcd:
        return Etcd(self.lab, name, [f"--endpoints={endpoints}", *self.tls("app")], LOGIN)

    def _proxy(self, name: str, keyspace: str, group: list[Service]) -> Etcd:
        """Starts a proxy and returns a client that connects to it."""
        listen = f"127.0.0.1:{free_port()}"
        flags = [f"--listen={listen}", f"--endpoints={ENDPOINTS}", f"--keyspace={keyspace}"]
        group.append(Service(self.lab, name, ["trimaran", "proxy", *flags, *serving("front"), *self.tls("proxy")]))
        group[-1].start(self.initial)
        client = self._etcd(name, listen)
        wait_for(f"{name} to serve", lambda: client.get(name, 1) is None)
        return client

    def _zookeeper(self, name: str) -> ZooKeeper:
        hosts = [f"{address(number)}:2281" for number in MACHINES]
        return ZooKeeper(name, hosts, **self.kazoo_tls("app"))

    def successor(self, lost: Node) -> Node:
        self.operate(f"member remove {lost.name}")
        return self.node(SPARE)

    def verify(self) -> None:
        self.agents.verify()
        ctl = "ctl" if self.nodes[0].release.version > 2 else ""
        lease = self.operate(f"{ctl} lease timetolive {self.lease} --keys")
        check(f"TTL({LEASE_SECONDS}s)" in lease and "[leased]" in lease, lease)
        if self.earlier_revision:
            self.operate(f"{ctl} compaction --physical {self.earlier_revision}")
        self.earlier_revision = json.loads(self.operate("get any -w json"))["header"]["revision"]
        for node in self.nodes:
            check(any(node.data.rglob("*-values-*")), f"{node.name} has no files of large values")

    def check_access_control(self) -> None:
        self.agents.check_acls()
        for node in self.nodes:
            check_rejected("permission denied", lambda it=node: self._etcd("app", it.url).put("zone", 1, b"forbidden"))

    def check_old_commands(self) -> None:
        for words, expected in OLD_COMMANDS.items():
            output = self.command(self.old, words)
            check(expected in output, f"the old `{words}` did not print `{expected}`:\n{output}")
        self.command(self.old, f"snapshot save {self.lab.directory}/by-old.snap")
        try:
            check(json.loads(self.command(self.old, "doctor -w json")), "the old `doctor` prints nothing")
        except Failure as failure:
            # `doctor` may report problems with the test machine, such as a slow disk.
            check("exited with 5:" in str(failure), str(failure))


class NativeSinceFirstRelease(Native):
    """The same cluster, but its files, users, tokens, leases and sessions were all created by release 0.1."""

    begins_on_first_release = True
