"""One cluster configured with `zoo.cfg`, and one started through the `consul` symlink. Both have ACLs but no users."""

from __future__ import annotations

import importlib
import json

from harness import check
from zookeeper_checks.kazoo_client import connected

from .agents import Agents
from .clients import ZooKeeper
from .cluster import INITIAL_MEMBERS, SMALL_FILES, SPARE, Cluster, Node, address, check_rejected
from .history import MARK
from .workload import Workload

HOSTS = [f"{address(number)}:2181" for number in INITIAL_MEMBERS]
MANAGEMENT = "6f1c0b52-7d0e-4c55-9a43-0d8f3b6e21aa"


class ZooCfg(Cluster):
    def node(self, number: int) -> Node:
        name = f"zk{number}"
        home = self.lab.directory / name
        line = ["trimaran", "server", f"--zookeeper-config={home}.cfg", "--insecure", *SMALL_FILES]
        node = Node(self.lab, name, line, number, "http://127.0.0.1:2379", f"http://{address(number)}:2888")
        settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", f"dataDir={home}", "clientPort=2181"]
        settings += [f"server.{it}={address(it)}:2888:3888" for it in INITIAL_MEMBERS]
        home.with_suffix(".cfg").write_text("\n".join(settings) + "\n")
        (home / "myid").write_text(f"{number}\n")
        return node

    def bootstrap(self) -> list[Workload]:
        self.start(self.old)
        acl = importlib.import_module("kazoo.security").make_digest_acl("app", "secret", all=True)
        options = {"auth_data": [("digest", "app:secret")], "default_acl": [acl]}
        return [Workload("zookeeper", ZooKeeper("kazoo1", HOSTS, **options), ZooKeeper("kazoo2", HOSTS, **options))]

    def successor(self, lost: Node) -> Node:
        return self.node(int(lost.name.removeprefix("zk")))

    def check_protection(self) -> None:
        for host in HOSTS:
            with connected(host) as anonymous:
                check_rejected("NoAuth", lambda it=anonymous: it.get("/kazoo1"))

    def verify(self) -> None:
        # Prove that the plaintext search works, since the encrypted cluster relies on it finding nothing.
        check(self.nodes[0].files_with(MARK), "the search finds no plaintext in plain files")

    def restore_flags(self, node: Node) -> list[str]:
        return [f"--zookeeper-config={node.data.parent}.cfg"]


class ConsulLink(Cluster):
    def _settings(self, certificate: str) -> dict[str, object]:
        return {
            "retry_join": [address(number) for number in INITIAL_MEMBERS],
            "ca_file": f"{self.certs}/ca.crt",
            "cert_file": f"{self.certs / certificate}.crt",
            "key_file": f"{self.certs / certificate}.key",
            "verify_outgoing": True,
            "verify_server_hostname": True,
        }

    def node(self, number: int) -> Node:
        name = f"server{number}"
        host = address(number)
        own = {
            "node_name": name,
            "data_dir": str(self.lab.directory / name),
            "bind_addr": host,
            "verify_incoming": True,
            "acl": {"enabled": True, "default_policy": "deny", "tokens": {"initial_management": MANAGEMENT}},
        }
        file = self.lab.directory / f"{name}.json"
        file.write_text(json.dumps(self._settings(name) | own))
        line = ["consul", "agent", "-server", "-bootstrap-expect=3", f"-config-file={file}"]
        return Node(self.lab, name, line, number, f"https://{host}:8301", f"https://{host}:8300")

    def bootstrap(self) -> list[Workload]:
        servers = [f"node server{number} {address(number)} server.dc1.consul" for number in (*INITIAL_MEMBERS, SPARE)]
        self.issue(*servers, "node agent client.dc1.consul")
        self.start(self.old)
        self.agents = Agents(self, MANAGEMENT, ["consul", "agent"], self._settings("agent"))
        return [self.agents.workload()]

    def successor(self, lost: Node) -> Node:
        node = self.node(SPARE)
        self.operate(f"member remove {lost.name}")
        self.operate(f"member add {node.name} --peer-urls {node.peer_url}")
        return node

    def verify(self) -> None:
        self.agents.verify()

    def check_protection(self) -> None:
        self.agents.check_acls()
