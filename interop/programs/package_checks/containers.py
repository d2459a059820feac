"""A minimal container runtime: the unpacked image as a read-only root, a network for each container, and DNS."""

from __future__ import annotations

import itertools
import json
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness import Lab, Process, check, run, wait_for

HOST = "10.0.0.254"
_numbers = itertools.count(10)


class Image:
    """The packaged OCI image, unpacked with umoci."""

    def __init__(self, directory: Path, packages: Path) -> None:
        layout, self.root = directory / "image", directory / "bundle" / "rootfs"
        layout.mkdir()
        run("tar", "-xf", *packages.glob("*.oci.tar"), "-C", layout)
        (docker,) = json.loads((layout / "manifest.json").read_text())
        (self.name,), self.config = docker["RepoTags"], json.loads((layout / docker["Config"]).read_text())["config"]
        run("umoci", "unpack", "--image", f"{layout}:{self.name}", self.root.parent)
        check(re.fullmatch(r"[1-9]\d*:[1-9]\d*", self.config["User"]), "the image runs as root")
        (self.volume,) = self.config["Volumes"]
        libraries = subprocess.run(["ldd", self.root / "usr/bin/trimaran"], capture_output=True, text=True).stdout
        for library in re.findall(r"(/\S+) \(0x", libraries):
            print(f"note    the binary is not static, so {library} is added to the image")
            run("install", "-D", library, f"{self.root}{library}")
        for mount_point in ("proc", "dev"):
            (self.root / mount_point).mkdir()


class Runtime:
    """Runs containers from the image. Each start gets a new address, like a new pod."""

    def __init__(self, lab: Lab, packages: Path, name: str, search: str) -> None:
        self.lab, self.directory = lab, lab.directory / name
        self.directory.mkdir()
        self.image = Image(self.directory, packages)
        self.containers: dict[str, Container] = {}
        # Pin the bridge's MAC address. By default it uses the lowest address of its ports, so adding a container could
        # break DNS for the others for a minute.
        run("ip", "link", "set", "wire", "address", "02:00:00:00:00:fe")
        run("ip", "address", "replace", f"{HOST}/24", "dev", "wire")
        (self.image.root / "etc/resolv.conf").write_text(f"nameserver {HOST}\n{search}\n")
        self._hosts = self.directory / "hosts"
        self._hosts.touch()
        flags = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/#/ --bind-interfaces"
        self._dns = lab.start(f"{name}-dns", ["dnsmasq", *flags.split(), f"--listen-address={HOST}", "-H", self._hosts])
        wait_for("DNS", lambda: "read " in self._dns.output())

    def publish(self, records: Sequence[tuple[str, str]]) -> None:
        """Replaces all DNS records. Each record is an (address, name) pair."""
        self._hosts.write_text("".join(f"{address} {name}\n" for address, name in records))
        self._dns.child.send_signal(signal.SIGHUP)

    def volume(self, name: str) -> Path:
        return self.directory / "volumes" / name

    def start(self, name: str, arguments: Sequence[str], variables: Mapping[str, str]) -> None:
        self.containers[name] = Container(self, name, arguments, variables)

    def remove(self, name: str) -> None:
        container = self.containers.pop(name)
        if container.process.is_running():
            check(container.process.stop() == 0, f"{name} did not stop cleanly")
        run("ip", "link", "delete", container.network)
        run("ip", "netns", "delete", container.network)

    def lose_volume(self, name: str) -> None:
        self.containers[name].process.kill()
        self.remove(name)
        shutil.rmtree(self.volume(name))

    def close(self) -> None:
        for name in list(self.containers):
            self.remove(name)
        self._dns.kill()

    def members(self) -> dict[str, int]:
        """Returns the member IDs by name, as reported by the oldest container."""
        listed = next(iter(self.containers.values())).exec("trimaran", "member", "list", "-w", "json")
        return {member.get("name"): member["ID"] for member in json.loads(listed)["members"]}

    def check_cluster(self) -> None:
        """Waits until the containers form one healthy cluster, and reads `greeting` from each of them."""
        wait_for("the members", lambda: self.members().keys() == self.containers.keys())
        for container in self.containers.values():
            wait_for(
                f"{container.name} to be healthy", lambda: container.exec("trimaran", "status").startswith("healthy")
            )
            check("hello" in container.exec("trimaran", "get", "greeting"), f"{container.name} is missing the data")


class Container:
    def __init__(self, runtime: Runtime, name: str, arguments: Sequence[str], variables: Mapping[str, str]) -> None:
        image, number = runtime.image, next(_numbers)
        self.name, self.network, self.address = name, f"c{number}", f"10.0.0.{number}"
        for line in (
            f"netns add {self.network}",
            f"link add {self.network} type veth peer name eth0 netns {self.network}",
            f"link set {self.network} master wire up",
            f"-n {self.network} address add {self.address}/24 dev eth0",
            f"-n {self.network} link set eth0 up",
            f"-n {self.network} link set lo up",
        ):
            run("ip", *line.split())
        root, volume = shlex.quote(str(image.root)), shlex.quote(str(runtime.volume(name)))
        mounts = (
            f"mount --bind -o ro {root} {root}; mount -t proc proc {root}/proc; mount --rbind /dev {root}/dev; "
            f'mount --bind {volume} {root}{image.volume}; hostname {name}; exec "$@"'
        )
        environment = [*image.config["Env"], *(f"{key}={value}" for key, value in variables.items())]
        self._enter = [
            *["nsenter", f"--net=/run/netns/{self.network}", "unshare", "--mount", "--uts", "sh", "-ec", mounts, "-"],
            *[
                "env",
                "-i",
                *environment,
                shutil.which("chroot") or "",
                f"--userspec={image.config['User']}",
                image.root,
            ],
        ]
        command = [*self._enter, *image.config["Entrypoint"], *arguments]
        self.process: Process = runtime.lab.start(name, command)

    def exec(self, *command: str) -> str:
        return run(*self._enter, *command, timeout=120)

    def wait_for_exit(self, status: int, message: str) -> None:
        wait_for(f"{self.name} to exit", lambda: not self.process.is_running())
        last = self.process.output()[-2000:]
        check(self.process.child.returncode == status and message in last, f"{self.name} exited with: {last}")
