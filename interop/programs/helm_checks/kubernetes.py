"""Runs a real single-node Kubernetes cluster inside the namespaces of `tests/machines.sh`, without an image registry.

The control plane, kube-proxy and CoreDNS run as plain processes, since their images are not available. Pods run on
containerd and runc. The test process shares the node's network, so it can reach pods and Services by address or name.
"""

import contextlib
import json
import os
import secrets
import shutil
import socket
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness import INSTALLED, Lab, Process, apt_install, check, free_port, run, wait_for
from kubernetes_checks.node import VERSION
from package_checks import images

from . import isolation

PROGRAMS = INSTALLED / "helm" / "env" / "bin"
PACKAGES = [
    *(f"kubernetes-{part}={VERSION}" for part in ("server", "node", "client")),
    "kubernetes-helm=4.2.0",
    "coredns=1.8.4",
    "etcd=3.4.16",
]
CNI_PLUGINS = Path("/usr/lib/cni")
PAUSE_IMAGE, PAUSE_ARCHIVE = "localhost/pause:1", INSTALLED / "helm" / "pause.tar"

NODE, ZONE, DOMAIN = "node", "a", "cluster.local"
BRIDGE, NODE_ADDRESS, POD_NETWORK = "pods", "10.244.0.1", "10.244.0.0/16"
SERVICE_NETWORK = "10.96.0.0/16"
CONTAINERD_SOCKET = "/run/containerd/containerd.sock"
STORAGE_CLASS = "local"
# Volumes are never reused, so this limits the number of claims over the life of the cluster.
VOLUME_COUNT = 100
START_SECONDS = 120

# The pause container holds a pod's namespaces open. If the pod shares a PID namespace, it must also reap orphans.
PAUSE_SOURCE = """
#include <signal.h>
#include <unistd.h>

int main(void) {
    signal(SIGCHLD, SIG_IGN);
    for (;;) pause();
}
"""


def install() -> None:
    """Installs the cluster's programs and builds its pause image. This needs the network, so it must run first."""
    images.install()
    apt_install(
        {
            "containerd": "containerd",
            "containernetworking-plugins": str(CNI_PLUGINS / "bridge"),
            "gcc": "gcc",
            "iproute2": "/usr/sbin/ip",
            "iptables": "/usr/sbin/iptables",
            "openssl": "openssl",
        }
    )
    record, wanted = PROGRAMS.parent / "packages.txt", " ".join(PACKAGES)
    if not record.exists() or record.read_text() != wanted:
        check(shutil.which("micromamba"), "micromamba is missing; it installs Kubernetes and Helm")
        print(f"installing {wanted}", flush=True)
        run("micromamba", "create", "--yes", "--prefix", PROGRAMS.parent, "--channel=conda-forge", *PACKAGES)
        record.write_text(wanted)
    _build_pause_image()


def _build_pause_image() -> None:
    with images.private_podman() as podman, tempfile.TemporaryDirectory(dir=PAUSE_ARCHIVE.parent) as scratch:
        run("gcc", "-static", "-Os", "-o", "pause", "-xc", "-", input=PAUSE_SOURCE, cwd=scratch)
        run("tar", "--create", "--mode=755", "--file=layer.tar", "pause", cwd=scratch)
        run("podman", "import", '--change=ENTRYPOINT ["/pause"]', "layer.tar", PAUSE_IMAGE, env=podman, cwd=scratch)
        run("podman", "save", "--output=image.tar", PAUSE_IMAGE, env=podman, cwd=scratch)
        Path(scratch, "image.tar").replace(PAUSE_ARCHIVE)


class Kubernetes:
    """A context manager that starts the cluster on entry, and removes its processes, mounts and cgroups on exit.

    Only one cluster can be started in each run of `tests/machines.sh`.
    """

    def __init__(self, lab: Lab) -> None:
        self.lab, self.directory = lab, lab.directory / "kubernetes"
        self.kubeconfig = self.directory / "kubeconfig"
        # The variables that point kubectl and Helm at this cluster, and keep them out of the user's home directory.
        self.environment = {
            "KUBECONFIG": str(self.kubeconfig),
            "KUBECACHEDIR": str(self.directory / "kubectl"),
            **{f"HELM_{kind}_HOME": str(self.directory / "helm") for kind in ("CACHE", "CONFIG", "DATA")},
            "NO_PROXY": "*",
        }
        self._cleanup = contextlib.ExitStack()
        self._processes: dict[str, Process] = {}

    def __enter__(self) -> Kubernetes:
        try:
            self.directory.mkdir()
            self._cleanup.enter_context(isolation.confine(self.directory, f"trimaran-{self.lab.directory.name}"))
            self._create_network()
            self._start_containerd()
            self._start_control_plane()
            self._start_kubelet()
            self._start_proxy()
            self._start_dns()
            self._create_volumes()
            self._wait_until_ready()
        except BaseException:
            self._cleanup.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._cleanup.close()

    def kubectl(self, *arguments: str | Path, input: str | None = None) -> str:
        """Runs kubectl as the cluster's administrator, and returns its standard output."""
        return run(PROGRAMS / "kubectl", *arguments, env=self.environment, input=input or "")

    def helm(self, *arguments: str | Path) -> str:
        """Runs Helm as the cluster's administrator, and returns its standard output."""
        return run(PROGRAMS / "helm", *arguments, env=self.environment, input="")

    def import_image(self, archive: Path) -> None:
        """Makes an image available to pods, replacing any image with the same tag."""
        run("ctr", f"--address={CONTAINERD_SOCKET}", "--namespace=k8s.io", "images", "import", archive)

    def volume_directory(self, namespace: str, claim: str) -> Path:
        """Returns the directory that holds the data of a bound PersistentVolumeClaim."""
        volume = self.kubectl("get", "pvc", claim, f"--namespace={namespace}", "--output=jsonpath={.spec.volumeName}")
        check(volume, f"the claim {namespace}/{claim} is not bound")
        return self.directory / "volumes" / volume

    def _write(self, name: str, content: str | dict[str, object]) -> Path:
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content if isinstance(content, str) else json.dumps(content))
        return path

    def _start(self, program: str | Path, *flags: str) -> None:
        name, command = Path(program).name, [*isolation.ENTER_CGROUP, program, *flags]
        self._processes[name] = self.lab.start(name, command, self.environment, cwd=self.directory)
        self._cleanup.callback(self._processes[name].kill)

    def _wait_for(self, what: str, probe: Callable[[], object]) -> None:
        """Like `wait_for`, but fails as soon as a component exits."""

        def exited() -> list[str]:
            return [name for name, process in self._processes.items() if not process.is_running()]

        wait_for(what, lambda: exited() or probe(), seconds=START_SECONDS)
        check(not exited(), f"{', '.join(exited())} exited while waiting for {what}")

    def _create_network(self) -> None:
        # Without a fixed MAC address, a bridge takes that of a port, and pods lose the node when that port is removed.
        run("ip", "link", "add", BRIDGE, "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{NODE_ADDRESS}/{POD_NETWORK.partition('/')[2]}", "dev", BRIDGE)
        # The kernel routes a local connection to a Service before the rules of kube-proxy rewrite its destination.
        run("ip", "route", "add", SERVICE_NETWORK, "dev", BRIDGE)
        # A reply from a Service's pod crosses only the bridge, and must still have its source address restored.
        Path("/proc/sys/net/bridge/bridge-nf-call-iptables").write_text("1")
        bridge = {
            "type": "bridge",
            "bridge": BRIDGE,
            "isDefaultGateway": True,
            # This lets a pod reach itself through a Service.
            "hairpinMode": True,
            "ipam": {"type": "host-local", "ranges": [[{"subnet": POD_NETWORK, "gateway": NODE_ADDRESS}]]},
        }
        self._write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})

    def _start_containerd(self) -> None:
        settings = f"""
            version = 2
            # This plugin would create /opt/containerd on the host.
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [grpc]
            address = "{CONTAINERD_SOCKET}"
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "{PAUSE_IMAGE}"
            # Lowering an OOM score needs CAP_SYS_RESOURCE, which root may not have in a sandbox.
            restrict_oom_score_adj = true
            [plugins."io.containerd.grpc.v1.cri".cni]
            bin_dir = "{CNI_PLUGINS}"
            conf_dir = "{self.directory}/cni"
        """
        self._start("containerd", f"--config={self._write('containerd.toml', settings)}")
        self._wait_for("containerd", lambda: run("ctr", f"--address={CONTAINERD_SOCKET}", "version"))
        self.import_image(PAUSE_ARCHIVE)

    def _start_control_plane(self) -> None:
        # The cluster stores its objects in etcd, so that a bug in the binary under test cannot break the cluster too.
        store, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        flags = f"--listen-client-urls={store} --advertise-client-urls={store} --listen-peer-urls={peer}"
        self._start(PROGRAMS / "etcd", "--data-dir=etcd", *flags.split())

        # The API server generates this file, which also contains the certificate of its issuer.
        certificate, token = self.directory / "pki" / "apiserver.crt", secrets.token_hex()
        self._write("tokens.csv", f"{token},admin,admin,system:masters\n")
        cluster = {"server": f"https://{NODE_ADDRESS}:6443", "certificate-authority": str(certificate)}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "current-context": "test",
        }
        self._write(self.kubeconfig.name, kubeconfig).chmod(0o600)
        run("openssl", "genrsa", "-out", self.directory / "accounts.key", "2048")
        flags = (
            f"--etcd-servers={store} --advertise-address={NODE_ADDRESS} --service-cluster-ip-range={SERVICE_NETWORK} "
            "--cert-dir=pki --token-auth-file=tokens.csv --authorization-mode=RBAC "
            f"--service-account-issuer=https://kubernetes.default.svc.{DOMAIN} --service-account-key-file=accounts.key "
            "--service-account-signing-key-file=accounts.key --kubelet-preferred-address-types=InternalIP"
        )
        self._start(PROGRAMS / "kube-apiserver", *flags.split())
        self._wait_for("the API server", lambda: self.kubectl("get", "--raw=/readyz", "--request-timeout=5s"))

        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0"]
        self._start(PROGRAMS / "kube-scheduler", *common)
        flags = (
            f"--root-ca-file={certificate} --service-account-private-key-file=accounts.key "
            "--flex-volume-plugin-dir=/var/lib/volume-plugins"
        )
        self._start(PROGRAMS / "kube-controller-manager", *common, *flags.split())

    def _start_kubelet(self) -> None:
        settings = {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": f"unix://{CONTAINERD_SOCKET}",
            "clusterDNS": [NODE_ADDRESS],
            "clusterDomain": DOMAIN,
            # The host's search domains must not reach the pods.
            "resolvConf": "",
            # The API server has no client certificate, and nothing outside the namespaces can reach the kubelet.
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"},
            # If a kernel setting has no substitute in `isolation`, fail instead of changing it on the host.
            "protectKernelDefaults": True,
            "failCgroupV1": False,
            "failSwapOn": False,
            "oomScoreAdj": 0,
            "volumePluginDir": "/var/lib/volume-plugins",
            # A nearly full host disk must not evict pods, or delete images that cannot be pulled again.
            "evictionHard": {"nodefs.available": "0%"},
            "imageGCHighThresholdPercent": 100,
        }
        self._start(
            PROGRAMS / "kubelet",
            f"--config={self._write('kubelet.json', settings)}",
            f"--kubeconfig={self.kubeconfig}",
            f"--hostname-override={NODE}",
            f"--node-ip={NODE_ADDRESS}",
            f"--node-labels=topology.kubernetes.io/zone={ZONE}",
        )

    def _start_proxy(self) -> None:
        self._start(
            PROGRAMS / "kube-proxy",
            f"--kubeconfig={self.kubeconfig}",
            f"--hostname-override={NODE}",
            f"--cluster-cidr={POD_NETWORK}",
            "--proxy-mode=iptables",
            "--oom-score-adj=0",
            # The size of the connection tracking table is a host-wide setting, and zero leaves it unchanged.
            "--conntrack-max-per-core=0",
        )

    def _start_dns(self) -> None:
        corefile = f"""
            .:53 {{
                bind {NODE_ADDRESS}
                errors
                kubernetes {DOMAIN} in-addr.arpa {{
                    kubeconfig {self.kubeconfig} test
                    ttl 1
                }}
            }}
        """
        self._start(PROGRAMS / "coredns", f"-conf={self._write('Corefile', corefile)}")
        resolver = self._write("resolv.conf", f"nameserver {NODE_ADDRESS}\n")
        self._cleanup.enter_context(isolation.bind(resolver, Path("/etc/resolv.conf")))

    def _create_volumes(self) -> None:
        """Creates the default StorageClass with a pool of volumes, since there is no dynamic provisioner."""
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": STORAGE_CLASS, "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
            # This lets a claim request more, although no driver acts on it.
            "allowVolumeExpansion": True,
        }
        volumes = [self.directory / "volumes" / f"volume-{number}" for number in range(VOLUME_COUNT)]
        for volume in volumes:
            volume.mkdir(parents=True)
        objects = {"apiVersion": "v1", "kind": "List", "items": [storage_class, *map(_local_volume, volumes)]}
        self.kubectl("create", "--filename=-", input=json.dumps(objects))

    def _wait_until_ready(self) -> None:
        def node_is_schedulable() -> bool:
            node = json.loads(self.kubectl("get", "node", NODE, "--output=json"))
            conditions = {it["type"]: it["status"] for it in node["status"]["conditions"]}
            return conditions["Ready"] == "True" and not node["spec"].get("taints")

        def services_work() -> bool:
            socket.create_connection((f"kubernetes.default.svc.{DOMAIN}", 443), timeout=1).close()
            return True

        self._wait_for("the node to be ready", node_is_schedulable)
        self._wait_for("the controller manager", lambda: self.kubectl("get", "serviceaccount", "default"))
        self._wait_for("the cluster DNS and kube-proxy", services_work)


def _local_volume(directory: Path) -> dict[str, object]:
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NODE]}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {"name": directory.name},
        "spec": {
            "storageClassName": STORAGE_CLASS,
            # The capacity is not enforced, so it only has to satisfy any claim.
            "capacity": {"storage": "1Ti"},
            "accessModes": ["ReadWriteOnce"],
            # A retained volume is never bound again, so a new claim cannot see the data of a deleted one.
            "persistentVolumeReclaimPolicy": "Retain",
            # The kubelet applies a pod's fsGroup to a `local` volume, but not to a `hostPath` volume.
            "local": {"path": str(directory)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    }
