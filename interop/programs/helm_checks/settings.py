"""Changes a release with the commands that the guide and the chart's messages give."""

import json
import re
import shutil

from harness import check, step, wait_for

from .kubernetes import Kubernetes
from .release import CHART, GUIDE, KEEP_VALUES, NAME, OPEN, Release, default_image, documented, rejects, suggested
from .scenarios import back_up, check_no_signal, frozen


def values(cluster: Kubernetes) -> None:
    """Checks that the commands keep the user's values, except for those that must apply only once."""
    release = Release(cluster, "values")
    notes = release.install(*OPEN, "replicas=1", "apis.zookeeper=true", "force.bootstrap=1")
    release.wait_until_healthy(1)
    release.trimaran("put", "order", "paid")
    backup = back_up(release)

    def check_kept() -> None:
        release.wait_until_healthy(1)
        check(release.trimaran("get", "order") == "order\npaid\n", "the data is gone")
        check(2181 in [it["port"] for it in release.get(f"service/{NAME}")["spec"]["ports"]], "ZooKeeper is off")
        check(f"{NAME}-backup" in release.kubectl("get", "cronjobs"), "backups are off")

    with step("the command in the notes keeps the values, and takes the defaults of a newer chart"):
        command = "".join(it for it in suggested(notes).splitlines() if "KEY=VALUE" in it)
        check(command, "the notes do not show how to change a setting")
        newer = shutil.copytree(CHART, cluster.directory / "newer-chart")
        defaults = newer / "values.yaml"
        defaults.write_text(defaults.read_text().replace('"0 * * * *"', '"7 * * * *"'))
        release.paste(command.replace("KEY=VALUE", "backup.keep=5"), newer)
        check_kept()
        check(release.get(f"cronjob/{NAME}-backup")["spec"]["schedule"] == "7 * * * *", "the old default was kept")
    with step("the guide's upgrade keeps the values, and so does every other upgrade that is shown"):
        release.paste(documented("Upgrade").replace("VERSION", default_image().partition(":")[2]))
        check_kept()
        for path in (GUIDE, *(it for it in CHART.rglob("*") if it.is_file())):
            for command in re.findall(r"helm upgrade .*", path.read_text()):
                check(KEEP_VALUES in command, f"{path} shows a command that loses values: {command}")
    with step("the guide's restore keeps the values, and a later upgrade can recreate the StatefulSet"):
        release.upgrade("force.restart=5")
        release.paste(documented("Restore a backup").replace("FILE", backup))
        check_kept()
        release.kubectl("delete", f"statefulset/{NAME}", "--cascade=foreground")
        release.upgrade()
        check_kept()
    with step("the guide's reinstall keeps the values, but repeats neither a restore nor an override"):
        release.upgrade("force.bootstrap=1")
        release.paste(documented("Uninstall"))
        check_no_signal(release)
        check_kept()
    release.uninstall()


def storage(cluster: Kubernetes) -> None:
    """Grows the volumes of a running cluster."""
    release = Release(cluster, "storage")
    size = "storage.size=1.5Gi"
    release.install(*OPEN, size)
    release.wait_until_healthy(3)
    release.trimaran("put", "order", "paid")
    pods = release.pods()

    def sizes() -> list[str]:
        return [it["spec"]["resources"]["requests"]["storage"] for it in release.objects("pvc", "member").values()]

    with step("an upgrade that changes the volume settings is rejected before it changes anything"):
        growth = rejects(lambda: release.upgrade("storage.size=6Gi"), "To grow the volumes")
        for change in ("storage.size=1.5G", "storage.className=fast"):
            error = rejects(lambda it=change: release.upgrade(it), "The existing volumes stay as they are")
            check("patch" not in suggested(error), "the commands would resize the claims")
        rejects(lambda: release.upgrade("storage.size=6GB"), "does not match pattern")
        check(len(json.loads(release.helm("history", NAME, "--output=json"))) == 1, "a revision was created")
    with step("a size that Kubernetes spells differently is not a change"):
        release.upgrade(size)
        check(sizes() == ["1536Mi"] * 3, f"the claims request {sizes()}")
    for commands, grown in ((suggested(growth), "6Gi"), (documented("Grow the volumes"), "8Gi")):
        with step(f"the commands that are shown grow the claims to {grown} without restarting a pod"):
            release.paste(commands)
            release.wait_until_healthy(3)
            check(sizes() == [grown] * 3, f"the claims request {sizes()}")
            check(release.pods() == pods, "a pod was restarted")
    with step("while the StatefulSet is being replaced, a degraded cluster can be resized but not restarted"):
        release.kubectl("delete", f"statefulset/{NAME}", "--cascade=orphan")
        with frozen(release, f"{NAME}-1"):
            release.kubectl("wait", "--for=condition=Ready=false", f"pod/{NAME}-1", "--timeout=1m")
            rejects(lambda: release.upgrade("podAnnotations.a=b"), f"these pods are not ready: {NAME}-1.")
            release.helm("upgrade", NAME, str(CHART), KEEP_VALUES, "--set=storage.size=2Gi", "--dry-run=server")
        release.upgrade("storage.size=2Gi")
        release.wait_until_healthy(3)
    with step("a volume that is replaced gets the new size"):
        release.delete_volumes(2)
        wait_for("the new claim", lambda: sizes() == ["8Gi", "8Gi", "2Gi"])
        release.wait_until_healthy(3)
        check(release.trimaran("get", "order") == "order\npaid\n", "the data is gone")
    release.uninstall()
