"""Cross-builds the packages for Linux on Arm, and runs their binary under QEMU's user-mode emulation.

QEMU is invoked explicitly, so the host needs no binfmt_misc handler. It runs on the host's kernel and with the host's
memory ordering, so this does not replace a test on Arm hardware.
"""

import argparse
import json
import re
import shutil
import tarfile
from pathlib import Path

import harness
from harness import ROOT, Cluster, Lab, check, fetch, free_port, run, step, wait_for
from package_checks import images
from writer import Writer

TARGET = "aarch64-unknown-linux-gnu"
QEMU = "qemu-aarch64"
PACKAGES = harness.INSTALLED / "arm" / "out"
PROTOCOLS = ("raft", "paxos", "zab")
THEMES = ("mixed", "checkpoints", "shards", "apis")
GOLDEN = ROOT / "tests/golden"


def check_packages(lab: Lab, packages: Path) -> None:
    with step("the deb and the image are marked as arm64"):
        check(run("dpkg-deb", "--field", *packages.glob("*_arm64.deb"), "Architecture") == "arm64\n", "wrong deb")
        with tarfile.open(*packages.glob("*-arm64.image.tar")) as archive:
            (manifest,) = json.load(archive.extractfile("manifest.json"))
            config = json.load(archive.extractfile(manifest["Config"]))
        check((config["os"], config["architecture"]) == ("linux", "arm64"), f"the image's configuration is {config}")
    with step("the allocator accepts pages of 64 KiB"):
        check("jemalloc" in run(QEMU, "-p", "65536", lab.trimaran, "--version"), "the binary does not use jemalloc")


def check_failover(lab: Lab) -> None:
    cluster = Cluster(lab)
    for member in cluster.members:
        member.enter = [QEMU]
    with step("three processes lose no acknowledged write when the leader is killed and restarted"):
        cluster.start()
        with Writer([member.url for member in cluster.members]) as writer:
            writer.wait_for_progress()
            cluster.kill_leader()
            writer.wait_for_progress()
            cluster.start()
            writer.verify()
    lab.kill_all()


def check_golden_data(lab: Lab, data: Path, key: str) -> None:
    """Starts a node on `data`, and reads the keys that `crates/cli/tests/suite/golden.rs` wrote on x86-64."""
    url = f"http://127.0.0.1:{free_port()}"
    listeners = [f"--listen-client-urls={url}", "--listen-consul-urls=http://127.0.0.1:0"]
    listeners.append(f"--listen-peer-urls=http://127.0.0.1:{free_port()}")
    server = lab.start(data.name, [QEMU, lab.trimaran, "server", f"--data-dir={data}", key, *listeners])
    get = [QEMU, lab.trimaran, f"--endpoints={url}", "--user=root:secret", "get", "--print-value-only"]
    for arguments, expected in {"large": "0123456789" * 200, "last": "in-the-log", "--keyspace=orders a": "resharded"}.items():
        value = wait_for(f"`get {arguments}`", lambda: not server.is_running() or run(*get, *arguments.split()))
        check(value == f"{expected}\n", f"`get {arguments}` returned {value!r}")
    check(fetch(f"{url}/v1/kv/k?raw") == "v", "the Consul key has the wrong value")
    server.kill()


def check_golden_files(lab: Lab) -> None:
    def key(release: str) -> str:
        return f"--encryption-key-file={GOLDEN}/{release}/program/key"

    with step("the encrypted data directory of release 0.2 opens"):
        check_golden_data(lab, shutil.copytree(GOLDEN / "0.2/program/data", lab.directory / "golden"), key("0.2"))
    for release in ("0.1", "0.2"):
        with step(f"the encrypted backup of release {release} is restored"):
            data, backup = lab.directory / f"restored-{release}", GOLDEN / release / "program/backup"
            run(QEMU, lab.trimaran, "recover", "cluster", backup, f"--data-dir={data}", key(release))
            check_golden_data(lab, data, key(release))


def trace_hash(*command: str | Path) -> str:
    (found,) = re.findall(r"^trace ([0-9a-f]+)$", run(*command), re.MULTILINE)
    return found


def check_simulator(lab: Lab, native: Path) -> None:
    for protocol in PROTOCOLS:
        with step(f"{len(THEMES)} simulations of {protocol} have the same trace hashes as on x86-64"):
            for seed, theme in enumerate(THEMES, start=1):
                arguments = f"sim run --protocol={protocol} --theme={theme} --seed={seed} --time=3s".split()
                expected, found = trace_hash(native, *arguments), trace_hash(QEMU, lab.trimaran, *arguments)
                check(found == expected, f"`{' '.join(arguments)}` has the hash {found} instead of {expected}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("trimaran", type=Path, help="an x86-64 binary of the same commit; must be the first argument")
    parser.add_argument("--packages", type=Path, help="test the arm64 packages in this directory instead of new ones")
    arguments = parser.parse_args()
    harness.apt_install({"qemu-user": QEMU})
    if not arguments.packages:
        compiler = "aarch64-linux-gnu-gcc"
        harness.apt_install({"gcc-aarch64-linux-gnu": compiler, "libc6-dev-arm64-cross": compiler})
        images.install_dist_tools()
        with step("cargo xtask dist cross-builds the packages"):
            images.dist(PACKAGES, "--target", TARGET)

    def test(lab: Lab) -> None:
        packages = arguments.packages or PACKAGES
        # Replace the lab's binary, so that its clusters run the one for Arm.
        (binary,) = packages.glob("trimaran-*-linux-arm64")
        shutil.copyfile(binary, lab.trimaran)
        check_packages(lab, packages)
        check_failover(lab)
        check_golden_files(lab)
        check_simulator(lab, arguments.trimaran.resolve())

    harness.main("arm", test)


if __name__ == "__main__":
    main()
