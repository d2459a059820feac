"""Checks when an installation over existing volumes may create a cluster."""

import shutil

from harness import check, step, wait_for

from .kubernetes import Kubernetes
from .release import NAME, OPEN, Release, rejects
from .scenarios import check_no_signal, frozen

SINGLE = [*OPEN, "replicas=1"]
UNDECIDED = "may hold or have held data"


def failed_install(cluster: Kubernetes) -> None:
    """A reinstall creates the cluster if the volumes provably never held one."""
    release = Release(cluster, "retried")
    with step("a reinstall creates the cluster after installations with pods that were too large, and a wrong image"):
        _install_and_fail(release, *OPEN, "resources.requests.cpu=1000")
        _running_bootstrap_pod(release)
        release.uninstall()
        _install_and_fail(release, *OPEN, "image.tag=typo")
        release.kubectl("wait", "--for=jsonpath={.status.phase}=Bound", f"pvc/data-{NAME}-0")
        release.uninstall()
        release.install(*OPEN)
        release.wait_until_healthy(3)
    release.uninstall()

    release = Release(cluster, "expired")
    with step("if the bootstrap Job has given up, the user must decide"):
        _install_and_fail(release, *SINGLE, "image.tag=typo")
        release.kubectl("patch", release.bootstrap_job(), '--patch={"spec": {"activeDeadlineSeconds": 1}}')
        release.kubectl("wait", "--for=condition=failed", release.bootstrap_job(), "--timeout=2m")
        rejects(lambda: release.upgrade("image.tag="), "force.bootstrap=2")
        release.uninstall()
        rejects(lambda: release.install(*SINGLE), "force.bootstrap=1")
        release.install(*SINGLE, "force.bootstrap=1")
        release.wait_until_healthy(1)
    release.uninstall()


def used_volumes(cluster: Kubernetes) -> None:
    """A reinstall never creates a cluster on volumes that may have held one, even if they are empty now."""
    release = Release(cluster, "wiped")
    with step("a reinstall does not create a cluster on volumes that have lost their data"):
        _install_and_fail(release, *SINGLE, "image.tag=typo")
        release.uninstall()
        release.install(*SINGLE)
        release.kubectl("wait", "--for=condition=complete", release.bootstrap_job(), "--timeout=2m")
        _uninstall_and_wipe(release)
        for _ in range(2):
            release.install(*SINGLE)
            check_no_signal(release)
            wait_for("the pod to look for its cluster", lambda: "cannot join" in release.kubectl("logs", f"{NAME}-0"))
            release.uninstall()

    release = Release(cluster, "unnoticed")
    with step("nor does it if the cluster served clients before the bootstrap Job noticed"):
        release.install(*SINGLE)
        with frozen(release, _running_bootstrap_pod(release)):
            release.wait_until_healthy(1)
            release.trimaran("put", "order", "paid")
            _uninstall_and_wipe(release)
            rejects(lambda: release.install(*SINGLE), UNDECIDED)
    with step("a later attempt that never started does not vouch for an earlier one"):
        _install_and_fail(release, *SINGLE, "image.tag=typo", "force.bootstrap=1")
        release.uninstall()
        rejects(lambda: release.install(*SINGLE), UNDECIDED)
        release.install(*SINGLE, "bootstrap=never")
        check_no_signal(release)
    release.uninstall()


def _install_and_fail(release: Release, *values: str) -> None:
    release.install(*values)
    release.kubectl("wait", "--for=create", f"pod/{NAME}-0")
    check(not release.bootstrap_job().endswith("-off"), "the installation may not create a cluster")


def _running_bootstrap_pod(release: Release) -> str:
    def running() -> list[str]:
        return [name for name, it in release.objects("pods", "bootstrap").items() if it["status"]["phase"] == "Running"]

    return wait_for("the bootstrap Job to start", running)[0]


def _uninstall_and_wipe(release: Release) -> None:
    release.uninstall()
    shutil.rmtree(release.cluster.volume_directory(release.namespace, f"data-{NAME}-0") / "data")
