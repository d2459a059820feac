"""A kubeadm control plane, with store members on n1 to n3, and the API server and controllers on n1."""

import json
import shutil
from pathlib import Path
from typing import Any

from harness import Lab, check, run, wait_for

from .api import Api
from .node import DATA, PKI, PROGRAMS, VERSION, Node

# The files that an operator copies to a node before it joins the control plane.
SHARED_FILES = [
    "admin.conf",
    "pki/sa.pub",
    "pki/sa.key",
    *(f"pki/{authority}.{end}" for authority in ("ca", "front-proxy-ca", "etcd/ca") for end in ("crt", "key")),
]

WITH_ETCDCTL_VARIABLES = [
    "env",
    "ETCDCTL_ENDPOINTS=https://127.0.0.1:2379",
    f"ETCDCTL_CACERT={PKI}/etcd/ca.crt",
    f"ETCDCTL_CERT={PKI}/etcd/server.crt",
    f"ETCDCTL_KEY={PKI}/etcd/server.key",
    "ETCDCTL_DIAL_TIMEOUT=60s",
    "ETCDCTL_COMMAND_TIMEOUT=120s",
]


def registration(node: Node) -> dict[str, str]:
    return {"name": node.name, "criSocket": "unix:///run/no-runtime.sock"}


def configure_first(node: Node, **cluster: object) -> None:
    """Writes the configuration for `kubeadm init`."""
    endpoint = {"advertiseAddress": node.address}
    node.configure(
        {"kind": "InitConfiguration", "localAPIEndpoint": endpoint, "nodeRegistration": registration(node)},
        {
            "kind": "ClusterConfiguration",
            "kubernetesVersion": f"v{VERSION}",
            "controlPlaneEndpoint": f"{node.address}:6443",
            **cluster,
        },
    )


class ControlPlane:
    """A control plane.

    `store` is the directory that contains the `etcd` command used by the manifests. `tools` contains the real etcd.
    """

    def __init__(self, lab: Lab, store: Path, tools: Path) -> None:
        self.lab, self.store, self.tools = lab, store, tools
        self.nodes = [Node(lab, number) for number in (1, 2, 3)]
        self.first = self.nodes[0]

    def init(self) -> None:
        """Runs the phases of `kubeadm init` that do not need a container runtime."""
        configure_first(self.first)
        for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane all"):
            run(*self.first.kubeadm(f"init phase {phase}"))
        self.start_members([self.first])
        self.start_kubernetes()
        self._register(self.first)
        for phase in ("upload-config all", "bootstrap-token"):
            run(*self.first.kubeadm(f"init phase {phase}"))

    def join(self, node: Node) -> None:
        """Joins a node. kubeadm adds a learner, writes its manifest, and promotes it once it has caught up."""
        for file in SHARED_FILES:
            shutil.copy(self.first.etc / file, node.etc / file)
        node.configure(
            {
                "kind": "JoinConfiguration",
                "discovery": {"file": {"kubeConfigPath": "/etc/kubernetes/admin.conf"}},
                "controlPlane": {"localAPIEndpoint": {"advertiseAddress": node.address}},
                "nodeRegistration": registration(node),
            }
        )
        run(*node.kubeadm("join phase control-plane-prepare certs"))
        kubeadm = self.lab.start(f"{node.name}-kubeadm", node.kubeadm("join phase etcd-join --v=2"))
        wait_for("the manifest", lambda: node.manifest("etcd").exists() or not kubeadm.is_running())
        node.start("etcd", self.store)
        wait_for("kubeadm to end", lambda: not (kubeadm.is_running() and node.is_running("etcd")))
        check(kubeadm.child.poll() == 0, f"{node.name} did not join")
        node.wait_for_probes()
        self._register(node)

    def _register(self, node: Node) -> None:
        """Creates the Node and the member's mirror Pod, as a kubelet would.

        kubeadm uses these Pods to find the members.
        """
        self.api.call("POST", "/api/v1/nodes", {"metadata": {"name": node.name}})
        kubectl = [PROGRAMS / "kubectl", f"--kubeconfig={self.first.etc}/super-admin.conf", "--cache-dir=/run/kubectl"]
        pod = json.loads(run(*kubectl, "create", "--dry-run=client", "--output=json", "-f", node.manifest("etcd")))
        pod["metadata"]["name"], pod["spec"]["nodeName"] = f"etcd-{node.name}", node.name
        pod["metadata"]["annotations"]["kubernetes.io/config.mirror"] = node.name
        self.api.call("POST", "/api/v1/namespaces/kube-system/pods", pod)

    def start_members(self, nodes: list[Node]) -> None:
        for node in nodes:
            node.start("etcd", self.store)
        for node in nodes:
            node.wait_for_probes()

    def stop_members(self) -> None:
        for node in self.running():
            node.pods["etcd"].stop()

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.is_running("etcd")]

    def start_kubernetes(self) -> None:
        self.first.start("kube-apiserver")
        self.api = Api(self.first)
        wait_for("the API server", lambda: self.api.request("GET", "/readyz") == (200, b"ok"))
        self.first.start("kube-controller-manager")

    def stop_kubernetes(self) -> None:
        for pod in ("kube-controller-manager", "kube-apiserver"):
            self.first.pods[pod].kill()

    def etcdctl_command(self, *words: str | Path, node: Node | None = None) -> list[str | Path]:
        """Returns the command line for running the real etcdctl on a node (the first node by default)."""
        return (node or self.first).command(*WITH_ETCDCTL_VARIABLES, self.tools / "etcdctl", *words)

    def etcdctl(self, *words: str | Path, node: Node | None = None) -> str:
        return run(*self.etcdctl_command(*words, node=node))

    def query(self, *words: str, node: Node | None = None) -> Any:
        return json.loads(self.etcdctl("--write-out=json", *words, node=node))

    def voters(self) -> dict[str, int]:
        """Returns the IDs of the voting members, keyed by name."""
        members = self.query("member", "list")["members"]
        return {member["name"]: member["ID"] for member in members if not member.get("isLearner")}

    def leader(self) -> Node:
        def leads(node: Node) -> bool:
            status = self.query("endpoint", "status", node=node)[0]["Status"]
            return bool(status.get("leader") == status["header"]["member_id"])

        return wait_for("a leader", lambda: next(filter(leads, self.running()), None))

    def make_leader(self, node: Node) -> None:
        def has_moved() -> bool:
            if (leader := self.leader()) is not node:
                self.etcdctl("move-leader", f"{self.voters()[node.name]:x}", node=leader)
            return leader is node

        wait_for(f"{node.name} to lead", has_moved)

    def replace_data(self, *restore: str | Path) -> None:
        """Recreates each member's data directory, using a command that accepts the `etcdutl snapshot restore` flags."""
        members = ",".join(f"{node.name}={node.peer_url}" for node in self.nodes)
        for node in self.nodes:
            shutil.rmtree(node.data, ignore_errors=True)
            flags = [f"--name={node.name}", f"--initial-advertise-peer-urls={node.peer_url}"]
            node.run(*restore, *flags, f"--initial-cluster={members}")


def etcdutl_restore(programs: Path, file: Path) -> list[str | Path]:
    """Returns the restore command, in the form given in the Kubernetes documentation."""
    return [programs / "etcdutl", "--data-dir", DATA, "snapshot", "restore", file]
