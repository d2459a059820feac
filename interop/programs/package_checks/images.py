"""Builds container images for tests from the root `Dockerfile`, without access to an image registry."""

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import INSTALLED, ROOT, apt_install, check, run

TOOLS = INSTALLED / "packages" / "env"


def install() -> None:
    apt_install({"podman": "podman", "runc": "runc"})


def install_dist_tools(*more: str) -> None:
    """Installs the tools that `cargo xtask dist` needs and `more` from conda-forge, and adds them to the PATH."""
    install()
    apt_install({"help2man": "help2man"})
    if missing := [tool for tool in ("syft", *more) if not (TOOLS / "bin" / tool.split("=")[0]).exists()]:
        check(shutil.which("micromamba"), f"micromamba is missing; it installs {', '.join(missing)}")
        print(f"installing {' '.join(missing)}", flush=True)
        action = "install" if TOOLS.exists() else "create"
        run("micromamba", action, "--yes", "--prefix", TOOLS, "--channel=conda-forge", *missing)
    os.environ["PATH"] += f":{TOOLS}/bin"


@contextlib.contextmanager
def private_podman() -> Iterator[dict[str, str]]:
    """Yields environment variables that give Podman a temporary image store, separate from the host's."""
    with tempfile.TemporaryDirectory(prefix="podman.") as directory:
        storage, engine = Path(directory, "storage.conf"), Path(directory, "containers.conf")
        # Unlike overlay, the vfs driver works on any file system and leaves no mounts behind.
        storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{directory}/root"\nrunroot = "{directory}/run"\n')
        # Podman's default runtime, crun, rejects hosts with hybrid cgroups.
        engine.write_text(
            f'[engine]\nruntime = "runc"\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\n'
            f'tmp_dir = "{directory}/tmp"\n[network]\nnetwork_config_dir = "{directory}/networks"\n'
        )
        yield {"CONTAINERS_STORAGE_CONF": str(storage), "CONTAINERS_CONF": str(engine)}


def dist(out: Path, *flags: str | Path) -> None:
    """Runs `cargo xtask dist` with a temporary image store, and replaces `out` with the packages."""
    shutil.rmtree(out, ignore_errors=True)
    with private_podman() as podman:
        run("cargo", "xtask", "dist", "--out", out, *flags, cwd=ROOT, env=podman, timeout=3 * 3600)


def shared_libraries(binary: Path) -> list[str]:
    """Returns the paths of the libraries that `binary` loads, including the dynamic loader."""
    # ldd fails for some static binaries, which have no libraries to list.
    return re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", binary], capture_output=True, text=True).stdout)


def build(binary: Path, tag: str, directory: Path) -> Path:
    """Builds the image `tag` from `binary`, and returns an archive in `directory` for `docker load` or `ctr images import`.

    If the binary is dynamically linked, the image is based on a copy of the host libraries that it needs.
    """
    archive = directory / f"{re.sub(r'[/:]', '-', tag)}.tar"
    archive.unlink(missing_ok=True)
    with private_podman() as podman, tempfile.TemporaryDirectory(dir=directory) as scratch:
        prebuilt, base = Path(scratch, "prebuilt"), "scratch"
        prebuilt.mkdir()
        shutil.copy(binary, prebuilt / "trimaran")
        if libraries := shared_libraries(binary):
            layer, base = Path(scratch, "libraries.tar"), "localhost/libraries"
            # The loader needs its cache to find libraries in other directories, such as those of a newer GCC.
            run("tar", "--create", "--dereference", "--file", layer, "/etc/ld.so.cache", *libraries)
            run("podman", "import", layer, base, env=podman)
        arguments = ["--build-arg=BINARY_FROM=prebuilt", f"--build-arg=RUNTIME_IMAGE={base}"]
        flags = ["--pull=never", f"--build-context=bin={prebuilt}", f"--tag={tag}"]
        run("podman", "build", *flags, *arguments, ROOT, env=podman)
        run("podman", "save", "--output", archive, tag, env=podman)
    return archive
