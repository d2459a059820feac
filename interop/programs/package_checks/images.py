"""Builds container images for tests from the root `Dockerfile`, without access to an image registry."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, apt_install, run


def install() -> None:
    apt_install({"podman": "podman", "runc": "runc"})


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
            run("tar", "--create", "--dereference", "--file", layer, *libraries)
            run("podman", "import", layer, base, env=podman)
        arguments = ["--build-arg=BINARY_FROM=prebuilt", f"--build-arg=RUNTIME_IMAGE={base}"]
        flags = ["--pull=never", f"--build-context=bin={prebuilt}", f"--tag={tag}"]
        run("podman", "build", *flags, *arguments, ROOT, env=podman)
        run("podman", "save", "--output", archive, tag, env=podman)
    return archive
