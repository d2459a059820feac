"""A machine from `tests/machines.sh`, with a minimal kubelet replacement that runs the commands of static Pods."""

import json
import os
import re
import shutil
from pathlib import Path

import harness
from harness import Lab, Process

PROGRAMS = harness.INSTALLED / "kubernetes" / "env" / "bin"
VERSION = "1.34.3"
DATA = "/var/lib/etcd"
PKI = "/etc/kubernetes/pki"

# Like `on` from machines.sh, but without an intermediate shell, so that signals and /proc refer to the process itself.
ON = ["bash", "-c", 'nsenter() { exec nsenter "$@"; }; on "$@"', "-"]


def install() -> None:
    """Installs Kubernetes from conda-forge if it is not already installed."""
    kubeadm = PROGRAMS / "kubeadm"
    if not kubeadm.exists() or harness.run(kubeadm, "version", "--output=short").strip() != f"v{VERSION}":
        harness.check(shutil.which("micromamba"), "micromamba is missing; it installs Kubernetes")
        print(f"installing Kubernetes {VERSION}", flush=True)
        packages = [f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}"]
        harness.run("micromamba", "create", "--yes", "--prefix", PROGRAMS.parent, "--channel=conda-forge", *packages)


def prepare_machines() -> None:
    """Connects this process to the machines, and gives each its own /etc/kubernetes. The real /etc is not modified."""
    harness.run("ip", "address", "add", "10.0.0.254/24", "dev", "wire")
    for directory in ("/run/etc", "/run/etc.overlay"):
        Path(directory).mkdir()
    layers = "lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc.overlay"
    # A symlink in the upper layer hides any entry with the same name in the real /etc.
    Path("/run/etc/kubernetes").symlink_to("/var/lib/kubernetes")
    harness.run("mount", "--types=overlay", "--options", layers, "overlay", "/etc")


class Node:
    """A machine with empty directories for Kubernetes and the store."""

    def __init__(self, lab: Lab, number: int) -> None:
        self.lab, self.name, self.address = lab, f"n{number}", f"10.0.0.{number}"
        self.client_url, self.peer_url = f"https://{self.address}:2379", f"https://{self.address}:2380"
        # These paths are as seen from outside the machine.
        var_lib = Path(os.environ["MACHINES"]) / self.name / "lib"
        self.etc, self.data = var_lib / "kubernetes", var_lib / "etcd"
        self.pods: dict[str, Process] = {}
        for directory in (self.etc, self.data):
            shutil.rmtree(directory, ignore_errors=True)
        (self.etc / "pki" / "etcd").mkdir(parents=True)

    def command(self, *words: str | Path) -> list[str | Path]:
        return [*ON, self.name, *words]

    def run(self, *words: str | Path) -> str:
        return harness.run(*self.command(*words), timeout=harness.DEADLINE_SECONDS)

    def configure(self, *documents: dict[str, object]) -> None:
        """Writes the kubeadm configuration file."""
        texts = [json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **document}) for document in documents]
        (self.etc / "kubeadm.yaml").write_text("".join(f"---\n{text}\n" for text in texts))

    def kubeadm(self, words: str) -> list[str | Path]:
        """Returns the command line for a kubeadm phase."""
        return self.command(PROGRAMS / "kubeadm", *words.split(), "--config=/etc/kubernetes/kubeadm.yaml")

    def manifest(self, pod: str) -> Path:
        return self.etc / "manifests" / f"{pod}.yaml"

    def start(self, pod: str, programs: Path = PROGRAMS) -> None:
        """Runs a manifest's command unmodified, using the binaries in `programs` instead of the image."""
        found = re.search(r"- command:\n((?:    - .*\n)+)", self.manifest(pod).read_text())
        if not found:
            raise harness.Failure(f"{self.manifest(pod)} has no command")
        words = [line.removeprefix("    - ") for line in found[1].splitlines()]
        path = f"{programs}:{os.environ['PATH']}"
        self.pods[pod] = self.lab.start(f"{self.name}-{pod}", self.command(*words), {"PATH": path})

    def is_running(self, pod: str) -> bool:
        return pod in self.pods and self.pods[pod].is_running()

    def wait_for_probes(self) -> None:
        """Waits until the store passes every probe in its manifest."""
        paths = set(re.findall(r"httpGet:\n.*\n *path: (.*)", self.manifest("etcd").read_text()))
        harness.check(paths, "the manifest has no probes")
        for path in sorted(paths):
            curl = ["curl", "--silent", "--show-error", "--fail", "--noproxy", "*", f"http://127.0.0.1:2381{path}"]
            harness.wait_for(f"{path} of {self.name}", lambda: not self.is_running("etcd") or self.run(*curl))
            harness.check(self.is_running("etcd"), f"the store on {self.name} exited")
