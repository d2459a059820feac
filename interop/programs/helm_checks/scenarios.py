"""The scenarios that test the chart."""

import contextlib
import json
import secrets
import socket
from collections.abc import Iterator
from pathlib import Path

from harness import check, encoded, fetch, run, step, wait_for
from writer import Writer

from .kubernetes import DOMAIN, Kubernetes
from .release import CHART, KEEP_VALUES, NAME, Client, Release, rejects


def lifecycle(cluster: Kubernetes) -> None:
    """Takes a release with the default security settings through its lifecycle, under a verifying client."""
    release = Release(cluster, "lifecycle")
    with step("an installation is healthy, requires TLS and a password, and passes `helm test`"):
        release.install()
        release.wait_until_healthy(3)
        release.helm("test", NAME)
        client = Client(release.secret(f"{NAME}-tls", "ca.crt"), release.secret(f"{NAME}-root", "password"))
        rejects(lambda: client.anonymous(f"{release.url}/v3/kv/range", {"key": encoded("a")}), "user name is empty")
        release.trimaran("keyspace", "create", "orders", "--shards=6")
        release.as_root("--keyspace=orders", "put", "order", "paid")

    with Writer([release.url], client.post) as writer:

        @contextlib.contextmanager
        def verified(claim: str, size: int) -> Iterator[None]:
            with step(claim):
                yield
                release.wait_until_healthy(size)
                writer.verify(release.pod_urls())
                check(release.as_root("--keyspace=orders", "get", "order") == "order\npaid\n", "a shard lost a key")

        with verified("a rolling upgrade replaces every pod", 3):
            before = release.pods()
            release.upgrade("apis.zookeeper=true", "apis.consul=true")
        check(not set(before.values()) & set(release.pods().values()), "a pod was not replaced")
        with step("the Service serves the ZooKeeper and Consul APIs over TLS"):
            _check_other_apis(release, client)

        before = release.pods()
        with verified("scale from 3 to 5", 5):
            release.upgrade("replicas=5")
        with verified("scaling down and restarting are rejected while a member is down", 5), frozen(release, f"{NAME}-1"):
            release.kubectl("wait", "--for=condition=Ready=false", f"pod/{NAME}-1")
            stale = "force.restart=1"
            rejects(lambda: release.upgrade("podAnnotations.a=b", stale), f"these pods are not ready: {NAME}-1.")
            rejects(lambda: release.upgrade("replicas=3"), "pre-upgrade hooks failed")
            check(f"{NAME}-1 is down" in release.kubectl("logs", f"job/{NAME}-scale-down"), "the reason is missing")
        with verified("scale from 5 to 3", 3):
            volume = cluster.volume_directory(release.namespace, f"data-{NAME}-4")
            release.upgrade("replicas=3")
        with verified("scale from 3 to 5 on the retained volumes", 5):
            release.upgrade("replicas=5")
        check(volume == cluster.volume_directory(release.namespace, f"data-{NAME}-4"), "the volume was not reused")
        check(before.items() <= release.pods().items(), "scaling restarted a pod")
        with verified("a rollback to the first revision scales down to 3, and keeps the Secret and the signal off", 3):
            release.kubectl("patch", "secret", f"{NAME}-root", '--patch={"stringData": {"note": "edited"}}')
            release.helm("rollback", NAME, "1")
            check(release.secret(f"{NAME}-root", "note") == "edited", "the rollback changed the Secret")
            check_no_signal(release)

        members = release.members()
        with verified("a deleted pod returns as the same member", 3):
            release.delete_pods(1)
        with verified("all pods restart at once", 3):
            release.delete_pods(0, 1, 2)
        with verified("a reinstall over the retained volumes keeps the cluster and its credentials", 3):
            release.uninstall()
            rejects(lambda: release.install("replicas=1"), "belong to a cluster of 3 members")
            rejects(lambda: release.install("tls.enabled=false"), "tls.enabled cannot be changed")
            rejects(lambda: release.install("auth.enabled=false"), "auth.enabled cannot be turned off")
            release.install()
            check_no_signal(release)
        check(release.members() == members, "the members changed")
        with verified("a pod whose volume was deleted replaces its member", 3):
            release.delete_volumes(0)
        check(release.members()[f"{NAME}-0"] != members[f"{NAME}-0"], "the member kept its ID without its data")

        with step("the CronJob saves a backup"):
            saved = list(writer.acknowledged)
            backup = back_up(release)

    with step("pods that have all lost their volumes do not create another cluster, even with a stale override"):
        release.delete_volumes(0, 1, 2)
        release.upgrade("podAnnotations.attempt=second", "force.bootstrap=1")
        _check_waiting(release)
    with step(f"a restore returns all {len(saved)} writes that were acknowledged before the backup"):
        release.uninstall()
        restore = ["restore.existingClaim=backups", f"restore.file={backup}"]
        rejects(lambda: release.install(*restore), "cannot restore, because volumes")
        release.kubectl("delete", "pvc", "--selector=app.kubernetes.io/component=member")
        rejects(lambda: release.install("restore.existingClaim=backups", "restore.file=typo"), "failed")
        rejects(lambda: release.upgrade(*restore), "a restore needs `helm install`")
        release.uninstall()
        release.kubectl("delete", "pvc", "--selector=app.kubernetes.io/component=member", "--timeout=1m")
        release.install(*restore)
        release.wait_until_healthy(3)
        writer.verify_keys(saved, release.pod_urls())
        check(release.as_root("--keyspace=orders", "get", "order") == "order\npaid\n", "a shard was not restored")
        wait_for("three replicas of every shard", lambda: "can tolerate 1 member" in release.trimaran("status"))
    release.uninstall()


def _check_other_apis(release: Release, client: Client) -> None:
    def ask_zookeeper() -> bool:
        with client.tls.wrap_socket(socket.create_connection((release.host, 2181), 5), server_hostname=release.host) as zk:
            zk.sendall(b"ruok")
            return zk.recv(4) == b"imok"

    for keyspace in ("zookeeper", "consul"):
        release.trimaran("keyspace", "create", keyspace)
    wait_for("the ZooKeeper API", ask_zookeeper)
    check("ZooKeeper clients: no access" in release.trimaran("status"), "anonymous ZooKeeper clients have access")
    key = f"https://{release.host}:8501/v1/kv/answer"
    wait_for("the Consul API", lambda: client.send(key, 42, {"X-Consul-Token": client.token}, "PUT"), seconds=60)
    check(client.send(f"{key}?raw", None, {"X-Consul-Token": client.token}) == "42", "the value is wrong")
    rejects(lambda: client.anonymous(key), "403")


@contextlib.contextmanager
def frozen(release: Release, pod: str) -> Iterator[None]:
    """Freezes a pod's container. Unlike a deleted pod, it stays down until its liveness probe gives up on it."""
    container = release.get(f"pod/{pod}")["status"]["containerStatuses"][0]["containerID"]
    task = ["ctr", "--namespace=k8s.io", "tasks"]
    run(*task, "pause", container.removeprefix("containerd://"))
    try:
        yield
    finally:
        run(*task, "resume", container.removeprefix("containerd://"))


def back_up(release: Release) -> str:
    """Enables backups, runs the CronJob once, and returns the name of the file."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": spec}
    release.kubectl("create", "--filename=-", input=json.dumps(claim))
    release.upgrade("backup.existingClaim=backups")
    release.kubectl("create", "job", "backup-now", f"--from=cronjob/{NAME}-backup")
    release.kubectl("wait", "--for=condition=complete", "job/backup-now", "--timeout=3m")
    release.kubectl("delete", "job", "backup-now", "--cascade=foreground")
    return max(release.cluster.volume_directory(release.namespace, "backups").glob("*.snap")).name


def check_no_signal(release: Release) -> None:
    """Checks that the bootstrap signal cannot resolve, whichever pods may exist."""
    service = json.loads(release.kubectl("get", "service", f"{NAME}-bootstrap", "--output=json"))
    check([*service["spec"]["selector"].values()] == [f"{NAME}-bootstrap-off"], "the bootstrap signal is enabled")


def _check_waiting(release: Release) -> None:
    """Checks that all three pods are looking for their cluster, and that nothing permits them to create one."""
    check_no_signal(release)
    for pod in (f"{NAME}-{number}" for number in range(3)):
        wait_for(f"{pod} to look for the cluster", lambda: "cannot join the cluster yet" in release.kubectl("logs", pod))
        check("starting as an initial member" not in release.kubectl("logs", pod), f"{pod} created a new cluster")


def options(cluster: Kubernetes) -> None:
    """Tests the other sources of credentials, and the smallest clusters."""
    release = Release(cluster, "open", scheme="http")
    with step("an upgrade repairs a first installation that had the wrong image"):
        release.install("tls.enabled=false", "auth.enabled=false", "image.tag=typo", "protocol=zab")
        wait_for("the volumes to be claimed", lambda: len(release.pods()) == 3)
        rejects(lambda: release.upgrade("replicas=5"), "before the cluster has formed")
        check("delete pod --selector" in release.upgrade("image.tag="), "the notes do not say to delete the pods")
        release.kubectl("delete", "pod", f"--selector=app.kubernetes.io/instance={NAME},app.kubernetes.io/component=member")
        release.wait_until_healthy(3)
    with Writer([release.url], fetch) as writer:
        with step("a cluster that was stopped by hand cannot be shrunk, and an upgrade recreates its StatefulSet"):
            release.kubectl("scale", f"statefulset/{NAME}", "--replicas=0")
            wait_for("the pods to stop", lambda: not release.pods(), seconds=120)
            hooks = release.helm("upgrade", NAME, str(CHART), KEEP_VALUES, "--set=replicas=1", "--dry-run=server")
            check("pre-rollback,pre-upgrade" in hooks, "the upgrade would not remove the members")
            release.kubectl("delete", f"statefulset/{NAME}")
            release.upgrade()
            release.wait_until_healthy(3)
        for size in (1, 2):
            with step(f"without TLS or a password, a Zab cluster scales to {size}"):
                release.upgrade(f"replicas={size}")
                release.wait_until_healthy(size)
                writer.verify(release.pod_urls())
    release.uninstall()

    release = Release(cluster, "forced")
    with step("an override creates a cluster of one member, and another replaces its lost CA"):
        release.install("replicas=1", "bootstrap=never")
        check_no_signal(release)
        release.upgrade("force.bootstrap=2")
        release.wait_until_healthy(1)
        release.kubectl("wait", "--for=condition=complete", release.bootstrap_job(), "--timeout=3m")
        release.uninstall()
        release.kubectl("delete", "secret", f"{NAME}-tls")
        rejects(lambda: release.install("replicas=1"), "force.newCA=1")
        release.install("replicas=1", "force.newCA=1")
        release.wait_until_healthy(1)
    release.uninstall()

    release = Release(cluster, "own")
    with step("a Multi-Paxos cluster uses existing Secrets for TLS, the password and encryption at rest"):
        client = _create_secrets(release, cluster.directory / "certs")
        secret_values = [f"{it}.existingSecret={it}" for it in ("tls", "auth", "encryption")]
        release.install("protocol=paxos", *secret_values)
        release.wait_until_healthy(3)
        with Writer([release.url], client.post) as writer:
            writer.verify(release.pod_urls())
        volume = cluster.volume_directory(release.namespace, f"data-{NAME}-0")
        check(not any(b"writer/" in it.read_bytes() for it in volume.rglob("*") if it.is_file()), "found plaintext")
    release.uninstall()


def _create_secrets(release: Release, directory: Path) -> Client:
    """Creates the Secrets `tls`, `auth` and `encryption`, and returns a client that uses them."""
    trimaran, pods = release.cluster.lab.trimaran, f"*.{NAME}-peers.{release.namespace}.svc"
    directory.mkdir()
    run(trimaran, "certs", "init", cwd=directory)
    run(trimaran, "certs", "node", "tls", pods, f"{pods}.{DOMAIN}", release.host, cwd=directory)
    files = [f"--from-file={directory}/certs/{it}" for it in ("ca.crt", "tls.crt", "tls.key")]
    password = secrets.token_hex()
    release.kubectl("create", "secret", "generic", "tls", *files)
    release.kubectl("create", "secret", "generic", "auth", f"--from-literal=password={password}")
    release.kubectl("create", "secret", "generic", "encryption", f"--from-literal=master.key={secrets.token_hex(32)}")
    return Client((directory / "certs" / "ca.crt").read_text(), password)


def templates(cluster: Kubernetes) -> None:
    """Checks what cannot run here, because it needs an operator: cert-manager and Prometheus."""

    def render(*values: str) -> str:
        return cluster.helm("template", NAME, CHART, *(f"--set={it}" for it in values))

    with step("the chart passes `helm lint`, and rejects invalid values"):
        cluster.helm("lint", "--strict", CHART)
        rejects(lambda: render("replica=5"), "replica")
        rejects(lambda: render("protocol=gossip"), "protocol")
        rejects(lambda: render("force.bootstrap=2"), "names a future revision")
        rejects(lambda: render("apis.etcd=false"), "enable at least one")
        rejects(lambda: render("tls.existingSecret=a", "tls.issuerRef.name=b"), "only one of")
    with step("the chart renders a Certificate, a ServiceMonitor and the alerts"):
        rendered = render("tls.issuerRef.name=ca", "monitoring.serviceMonitor=true", "monitoring.alerts=true")
        for part in ("kind: Certificate", "kind: ServiceMonitor", "kind: PrometheusRule", "alert: TrimaranNoLeader"):
            check(part in rendered, f"{part} is missing")
        check("tls.key\":" not in rendered, "a certificate was generated although cert-manager provides one")
