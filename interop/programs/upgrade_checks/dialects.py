"""One cluster configured with `zoo.cfg`, and one started through the `consul` symlink. Both have ACLs but no users."""

import importlib
import json

from .agents import Agents
from .clients import ZooKeeper
from .cluster import ENCRYPTION, INITIAL_MEMBERS, SMALL_FILES, SPARE, Cluster, Node, address, check_rejected
from .workload import Workload

HOSTS = [f"{address(number)}:2281" for number in INITIAL_MEMBERS]
MANAGEMENT = "6f1c0b52-7d0e-4c55-9a43-0d8f3b6e21aa"


class ZooCfg(Cluster):
    tls_ports = (2281, 2888)

    def node(self, number: int) -> Node:
        name = f"zk{number}"
        home = self.lab.directory / name
        line = ["trimaran", "server", f"--zookeeper-config={home}.cfg", ENCRYPTION, *SMALL_FILES]
        node = Node(self.lab, name, line, number, "http://127.0.0.1:2379", f"https://{address(number)}:2888")
        settings = ["tickTime=2000", "initLimit=10", "syncLimit=5", f"dataDir={home}", "secureClientPort=2281"]
        settings += ["sslQuorum=true", "ssl.clientAuth=need"]
        for prefix in ("ssl", "ssl.quorum"):
            settings += [f"{prefix}.keyStore.location={self.certs / name}.pem"]
            settings += [f"{prefix}.trustStore.location={self.certs}/ca.pem"]
        settings += [f"server.{it}={address(it)}:2888:3888" for it in INITIAL_MEMBERS]
        home.with_suffix(".cfg").write_text("\n".join(settings) + "\n")
        (home / "myid").write_text(f"{number}\n")
        return node

    def bootstrap(self) -> list[Workload]:
        self.issue(*(f"node {node.name} {node.host}" for node in self.nodes), "client app")
        # Operator commands use the loopback port, which has no TLS.
        self.credentials = []
        (self.certs / "ca.pem").write_text((self.certs / "ca.crt").read_text())
        for node in self.nodes:
            parts = [(self.certs / f"{node.name}.{kind}").read_text() for kind in ("key", "crt")]
            (self.certs / f"{node.name}.pem").touch(0o600)
            (self.certs / f"{node.name}.pem").write_text("".join(parts))
        self.start(self.initial)
        acl = importlib.import_module("kazoo.security").make_digest_acl("app", "secret", all=True)
        options = {"auth_data": [("digest", "app:secret")], "default_acl": [acl], **self.kazoo_tls("app")}
        return [Workload("zookeeper", ZooKeeper("kazoo1", HOSTS, **options), ZooKeeper("kazoo2", HOSTS, **options))]

    def successor(self, lost: Node) -> Node:
        return self.node(int(lost.name.removeprefix("zk")))

    def check_access_control(self) -> None:
        for host in HOSTS:
            # This client has a valid certificate, but not the password that the ACL requires.
            stranger = ZooKeeper("stranger", [host], **self.kazoo_tls("app")).kazoo
            check_rejected("NoAuth", lambda: stranger.get("/kazoo1"))
            stranger.stop()
            stranger.close()

    def restore_flags(self, node: Node) -> list[str]:
        return [f"--zookeeper-config={node.data.parent}.cfg"]


class ConsulLink(Cluster):
    tls_ports = (8300, 8301)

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
        self.start(self.initial)
        self.agents = Agents(self, MANAGEMENT, ["consul", "agent"], self._settings("agent"))
        return [self.agents.workload()]

    def successor(self, lost: Node) -> Node:
        node = self.node(SPARE)
        self.operate(f"member remove {lost.name}")
        self.operate(f"member add {node.name} --peer-urls {node.peer_url}")
        return node

    def verify(self) -> None:
        self.agents.verify()

    def check_access_control(self) -> None:
        self.agents.check_acls()
