"""Confines a Kubernetes node, which expects to own its machine, to the namespaces of `tests/machines.sh`."""

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

from harness import check, run, wait_for

CGROUPS = Path("/sys/fs/cgroup")

# These settings are not namespaced, and the kubelet does not start until it reads these values from them.
KUBELET_SYSCTLS = {
    "kernel/keys/root_maxbytes": 25_000_000,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
}

# A command prefix that runs a process in the node's cgroup, and makes that cgroup the root of its cgroup namespace.
ENTER_CGROUP = [
    "sh",
    "-ec",
    f'for procs in {CGROUPS}/*/cgroup.procs; do echo $$ > "$procs"; done; exec unshare --cgroup "$@"',
    "-",
]


@contextlib.contextmanager
def confine(directory: Path, name: str) -> Iterator[None]:
    """Gives the node its own files in `directory` and its own cgroup, whose processes are killed on exit."""
    check("MACHINES" in os.environ and Path("/run/netns/n1").exists(), "the node must run under tests/machines.sh")
    with contextlib.ExitStack() as stack:
        # The kubelet and the CNI plugins have hard-coded paths in both directories.
        for target in (Path("/var/lib"), Path("/var/log")):
            (directory / target.name).mkdir()
            stack.enter_context(bind(directory / target.name, target))
        for setting, value in KUBELET_SYSCTLS.items():
            substitute = directory / setting.replace("/", ".")
            substitute.write_text(f"{value}\n")
            stack.enter_context(bind(substitute, Path("/proc/sys", setting)))
        stack.enter_context(_private_cgroup(name))
        yield


@contextlib.contextmanager
def bind(source: Path, target: Path) -> Iterator[None]:
    """Mounts `source` on `target`. On exit, unmounts it and everything below it."""
    run("mount", "--bind", source, target)
    try:
        yield
    finally:
        run("umount", "--lazy", target)


@contextlib.contextmanager
def _private_cgroup(name: str) -> Iterator[None]:
    """Creates a cgroup in each v1 hierarchy, and mounts these in place of the host's for the life of the namespace."""
    hierarchies = _own_cgroups()
    check(hierarchies, "the node needs cgroup v1 controllers, and this host has none")
    staging = Path("/run", name)
    staging.mkdir()
    run("mount", "--types=tmpfs", "tmpfs", staging)
    with contextlib.ExitStack() as stack:
        for hierarchy, parent in hierarchies.items():
            # A descriptor keeps the parent reachable for cleanup after the host's hierarchy has been unmounted.
            descriptor = os.open(parent, os.O_DIRECTORY)
            stack.callback(os.close, descriptor)
            # Nesting the cgroup keeps the node subject to any limits on the test itself.
            cgroup = parent / name
            cgroup.mkdir()
            stack.callback(_remove_cgroup, Path(f"/proc/self/fd/{descriptor}", name))
            # A new cpuset accepts no processes until it has CPUs and memory nodes.
            for setting in ("cpuset.cpus", "cpuset.mems") if hierarchy == "cpuset" else ():
                (cgroup / setting).write_text((parent / setting).read_text())
            (staging / hierarchy).mkdir()
            run("mount", "--bind", cgroup, staging / hierarchy)
            for controller in hierarchy.split(",") if "," in hierarchy else ():
                (staging / controller).symlink_to(hierarchy)
        # The kubelet and runc find hierarchies in the mount table, so it is not enough to cover the host's.
        run("umount", "--lazy", CGROUPS)
        run("mount", "--move", staging, CGROUPS)
        yield


def _own_cgroups() -> dict[str, Path]:
    """Returns the directory of this process's cgroup in each mounted v1 hierarchy."""
    directories = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        hierarchy = controllers.removeprefix("name=")
        if hierarchy and (CGROUPS / hierarchy).is_dir():
            directories[hierarchy] = CGROUPS / hierarchy / path.lstrip("/")
    return directories


def _remove_cgroup(cgroup: Path) -> None:
    """Kills the processes in a cgroup and its descendants, and removes them all."""

    def attempt() -> bool:
        # Containers outlive containerd by design, so they can only be found through their cgroups.
        directories = [Path(directory) for directory, _, _ in os.walk(cgroup, topdown=False)]
        for directory in directories:
            for pid in map(int, (directory / "cgroup.procs").read_text().split()):
                # A process in another PID namespace may be listed as 0, which `kill` takes as our own process group.
                with contextlib.suppress(ProcessLookupError):
                    if pid > 0:
                        os.kill(pid, signal.SIGKILL)
        for directory in directories:
            directory.rmdir()
        return True

    wait_for(f"the cgroup {cgroup.name} to be empty", attempt, seconds=60)
