"""Runs a private Docker daemon, with its own storage and cgroup, inside the namespaces of `tests/machines.sh`."""

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Lab, run, wait_for

from .images import TOOLS

# The Debian packages that the Dockerfile expects in its Rust image. jemalloc's configure script uses most of them.
BUILD_PACKAGES = "bash coreutils dash diffutils findutils gcc grep libc6-dev make mawk sed".split()


@contextlib.contextmanager
def daemon(lab: Lab) -> Iterator[None]:
    """Starts the daemon, and points the `docker` command at it."""
    directory, cgroup = lab.directory / "docker", f"trimaran-{lab.directory.name}"
    plugins = directory / "client" / "cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(TOOLS / "bin/docker-compose")
    settings = directory / "daemon.json"
    settings.write_text("{}")
    # /run is private to the namespaces, so the default socket and state directory do not belong to the host's daemon.
    os.environ.update(DOCKER_HOST="unix:///run/docker.sock", DOCKER_CONFIG=str(plugins.parent))
    flags = [f"--config-file={settings}", f"--data-root={directory}/data", f"--cgroup-parent={cgroup}"]
    process = lab.start("dockerd", ["dockerd", *flags])
    try:
        wait_for("the Docker daemon", lambda: run("docker", "version"), seconds=60)
        yield
    finally:
        process.stop()
        run("find", "/sys/fs/cgroup", "-depth", "-type", "d", "-path", f"*/{cgroup}*", "-delete")


def import_rust_image(directory: Path) -> None:
    """Creates a substitute for the Dockerfile's Rust image from this machine's compilers and downloaded crates."""
    (name,) = re.findall(r"^ARG RUST_IMAGE=(.+)$", (ROOT / "Dockerfile").read_text(), re.MULTILINE)
    sysroot = Path(run("rustc", "--print=sysroot").strip())
    cargo_home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
    listing, layer = directory / "rust.list", directory / "rust.tar"
    listing.write_text("".join(f"{path}\n" for path in sorted(_build_tool_files())))
    rust = [sysroot / "bin", sysroot / "lib", cargo_home / "registry/index", cargo_home / "registry/cache"]
    run("tar", "--create", "--file", layer, *rust, "--no-recursion", "/tmp", "--files-from", listing)
    environment = f"ENV PATH={sysroot}/bin:/usr/bin CARGO_HOME={cargo_home} CARGO_NET_OFFLINE=true"
    run("docker", "import", "--change", environment, layer, name)
    layer.unlink()


def _build_tool_files() -> set[Path]:
    """Returns the files of `BUILD_PACKAGES` and of the packages that they depend on."""
    ignored = [f"--no-{kind}" for kind in ("recommends", "suggests", "conflicts", "breaks", "replaces", "enhances")]
    needed = run("apt-cache", "depends", "--recurse", "--installed", *ignored, *BUILD_PACKAGES).splitlines()
    installed = re.findall(r"^ii +(\S+)", run("dpkg-query", "--show", "-f=${db:Status-Abbrev} ${Package}\n"), re.M)
    files = run("dpkg-query", "--listfiles", *set(needed) & set(installed)).splitlines()
    # These symlinks are created during installation, so no package lists them.
    files += ["/bin", "/lib", "/lib64", "/usr/bin/awk", "/usr/bin/cc", "/etc/alternatives/awk", "/etc/alternatives/cc"]
    # Packages list some files under /bin and /lib, which are symlinks into /usr.
    paths = (Path(file).parent.resolve() / Path(file).name for file in files if file.startswith("/"))
    return {path for path in paths if path.is_symlink() or path.is_file()}
