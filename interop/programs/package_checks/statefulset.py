"""Applies `deploy/kubernetes` to a real API server, and runs the pods described by its StatefulSet."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path
from typing import Any

from harness import ROOT, Failure, Lab, Member, check, fetch, free_port, run, step, wait_for
from kubernetes_checks.node import PROGRAMS

from .containers import HOST, Container, Runtime

MANIFESTS = ROOT / "deploy/kubernetes"
NAMESPACE = "store"
KINDS = "statefulsets,jobs,configmaps,services"
FIRST_START = "trimaran-first-start"
DOMAIN = f"{NAMESPACE}.svc.cluster.local"


class ApiServer:
    """A kube-apiserver without controllers, which stores its objects in Trimaran."""

    def __init__(self, lab: Lab) -> None:
        store, port, directory = Member(lab, "store"), free_port(), lab.directory / "apiserver"
        store.start()
        run(lab.trimaran, "certs", "--dir", directory, "init")
        (directory / "tokens").write_text("secret,admin,1,system:masters\n")
        flags = (
            f"--etcd-servers={store.url} --bind-address=127.0.0.1 --secure-port={port} --advertise-address={HOST} "
            "--cert-dir=. --token-auth-file=tokens --service-cluster-ip-range=10.96.0.0/24 "
            "--service-account-issuer=test --service-account-key-file=ca.crt --service-account-signing-key-file=ca.key"
        )
        self.process = lab.start("apiserver", [PROGRAMS / "kube-apiserver", *flags.split()], cwd=directory)
        self._flags = [f"--server=https://127.0.0.1:{port}", "--token=secret", "--insecure-skip-tls-verify"]
        self._flags += ["--kubeconfig=/dev/null", "--cache-dir=/run/kubectl", f"--namespace={NAMESPACE}"]
        wait_for("the API server to listen", lambda: "Serving securely" in self.process.output())
        wait_for("the API server", lambda: self.kubectl("get", "--raw=/readyz"))

    def kubectl(self, *words: str | Path) -> str:
        return run(PROGRAMS / "kubectl", *self._flags, "--warnings-as-errors", *words)


class Pods:
    """Emulates the StatefulSet and Job controllers, the kubelet and the cluster DNS."""

    def __init__(self, api: ApiServer, runtime: Runtime) -> None:
        self.api, self.runtime = api, runtime
        self._objects: dict[tuple[str, str], Any] = {}
        self._job: Container | None = None

    def reconcile(self) -> None:
        """Deletes the pods in excess of `replicas`, and creates any missing ones."""
        items = json.loads(self.api.kubectl("get", KINDS, "--output=json"))["items"]
        self._objects = {(it["kind"], it["metadata"]["name"]): it for it in items}
        self.spec = self._objects["StatefulSet", "trimaran"]["spec"]
        (self.container,) = self.spec["template"]["spec"]["containers"]
        check(self.spec["podManagementPolicy"] == "Parallel", "each pod would wait until the one before it is ready")
        check(self.container["image"] == self.runtime.image.name, "the pods have another image")
        check(self.container["volumeMounts"][0]["mountPath"] == self.runtime.image.volume, "the data has no volume")
        wanted = {f"trimaran-{ordinal}" for ordinal in range(self.spec["replicas"])}
        for name in self.runtime.containers.keys() - wanted:
            self.runtime.remove(name)
        for name in sorted(wanted - self.runtime.containers.keys()):
            self._start(name)
        self._publish()

    def run_job(self) -> None:
        """Runs the bootstrap Job until it succeeds."""
        template = self._objects["Job", FIRST_START]["spec"]["template"]
        service = self._objects["Service", FIRST_START]["spec"]
        (container,) = template["spec"]["containers"]
        check(container["image"] == self.runtime.image.name, "the Job has another image")
        check(service["clusterIP"] == "None", "the name would keep resolving after the Job ends")
        check(service["selector"].items() <= template["metadata"]["labels"].items(), "the name would never resolve")
        self.runtime.volume(FIRST_START).mkdir()
        job = self._job = Container(self.runtime, FIRST_START, container["args"], {})
        self.roll_out()
        job.wait_for_exit(0, "healthy")
        self._job = None
        self._publish()

    def wait_for_attempts(self) -> None:
        """Reconciles, waits until each pod has tried to join, and checks that none of them bootstrapped a cluster."""
        self.reconcile()
        for pod in self.runtime.containers.values():
            wait_for(f"{pod.name} to try to join", lambda: "no endpoint can be reached" in pod.process.own_output())
            check(not self._passes(pod.address, "livenessProbe"), f"{pod.name} started")

    def _start(self, name: str) -> None:
        group = str(self.spec["template"]["spec"]["securityContext"]["fsGroup"])
        run("install", "-d", "-g", group, "-m", "2775", self.runtime.volume(name))
        variables: dict[str, str] = {}
        for reference in (source["configMapRef"] for source in self.container["envFrom"]):
            variables |= self._objects["ConfigMap", reference["name"]]["data"]
        fields = {"metadata.name": name, "metadata.namespace": NAMESPACE}
        variables |= {it["name"]: fields[it["valueFrom"]["fieldRef"]["fieldPath"]] for it in self.container["env"]}
        arguments = [re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], word) for word in self.container["args"]]
        self.runtime.start(name, arguments, variables)

    def _publish(self) -> None:
        """Publishes DNS records. The client Service resolves directly to the ready pods instead of a virtual IP."""
        headless, records = self.spec["serviceName"], []
        for pod in self.runtime.containers.values():
            is_ready = self._passes(pod.address, "readinessProbe")
            if is_ready or self._objects["Service", headless]["spec"].get("publishNotReadyAddresses"):
                records.append((pod.address, f"{pod.name}.{headless}.{DOMAIN}"))
            if is_ready and ("Service", "trimaran") in self._objects:
                records.append((pod.address, f"trimaran.{DOMAIN}"))
        if self._job:
            records.append((self._job.address, f"{FIRST_START}.{DOMAIN}"))
        self.runtime.publish(records)

    def _passes(self, address: str, probe: str) -> bool:
        request = self.container[probe]["httpGet"]
        (port,) = (it["containerPort"] for it in self.container["ports"] if it["name"] == request["port"])
        try:
            return bool(fetch(f"http://{address}:{port}{request['path']}"))
        except (Failure, OSError):
            return False

    def roll_out(self) -> None:
        """Reconciles and waits until all pods pass their probes."""
        self.reconcile()
        for pod in self.runtime.containers.values():
            for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
                wait_for(
                    f"the {probe} of {pod.name}",
                    lambda: not pod.process.is_running() or self._passes(pod.address, probe),
                )
                check(pod.process.is_running(), f"{pod.name} exited")
        self._publish()

    def scale(self, replicas: int) -> None:
        self.api.kubectl("scale", "statefulset/trimaran", f"--replicas={replicas}")
        self.roll_out()
        self.runtime.check_cluster()


def test(lab: Lab, packages: Path) -> None:
    search = f"search {DOMAIN} svc.cluster.local cluster.local\noptions ndots:5"
    runtime = Runtime(lab, packages, "kubernetes", search)
    running = runtime.containers
    with step("kube-apiserver accepts the manifests without a warning, under the Pod Security Standard `restricted`"):
        api = ApiServer(lab)
        api.kubectl("create", "namespace", NAMESPACE)
        api.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/warn=restricted")
        api.kubectl("apply", "--validate=strict", "--filename", MANIFESTS)
    with step("three pods wait for the Job, and then form a cluster"):
        pods = Pods(api, runtime)
        pods.wait_for_attempts()
        pods.run_job()
        running["trimaran-0"].exec("trimaran", "put", "greeting", "hello")
        runtime.check_cluster()
        first = runtime.members()
    with step("a pod restarts at another address as the same member, and so do all three at once"):
        for names in (["trimaran-0"], list(running)):
            for name in names:
                runtime.remove(name)
            pods.roll_out()
            runtime.check_cluster()
        check(runtime.members() == first, "the members changed")
    with step("a pod that has lost its volume is replaced under a new id"):
        runtime.lose_volume("trimaran-0")
        pods.roll_out()
        runtime.check_cluster()
        check(runtime.members()["trimaran-0"] != first["trimaran-0"], "it has the id of the lost member")
    with step("scaled to five, two pods join at once"):
        pods.scale(5)
    with step("scaled to three by mistake, the cluster keeps serving, and recovers at five"):
        api.kubectl("scale", "statefulset/trimaran", "--replicas=3")
        pods.roll_out()
        running["trimaran-0"].exec("trimaran", "put", "other", "key")
        pods.scale(5)
    with step("two members are removed, stay out when their pods restart, and the set is scaled to three"):
        for name in ("trimaran-4", "trimaran-3"):
            running["trimaran-0"].exec("trimaran", "member", "remove", name)
            running[name].wait_for_exit(0, "removed from its cluster")
        runtime.remove("trimaran-4")
        pods.reconcile()
        running["trimaran-4"].wait_for_exit(0, "removed from its cluster")
        pods.scale(3)
    with step("with its old volume deleted, a removed pod joins again"):
        shutil.rmtree(runtime.volume("trimaran-3"))
        pods.scale(4)
    with step("the manifests are reapplied, and pods that have all lost their volumes do not bootstrap a cluster"):
        api.kubectl("apply", "--filename", MANIFESTS)
        for name in list(running):
            runtime.lose_volume(name)
        pods.wait_for_attempts()
    runtime.close()
