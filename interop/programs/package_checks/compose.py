"""Follows the Docker Compose section of `docs/start/install.md` on a real Docker daemon, while a client keeps writing."""

import json
import urllib.request
from pathlib import Path

from harness import ROOT, Lab, check, encoded, run, step, wait_for
from writer import Writer

from . import docker, images

URLS = {"n1": "http://127.0.0.1:2379", "n2": "http://127.0.0.1:22379", "n3": "http://127.0.0.1:32379"}
BUILD_SECONDS = 3 * 3600


def compose(line: str, timeout: float = 600) -> str:
    return run("docker", "compose", *line.split(), cwd=ROOT, timeout=timeout)


def load_image(lab: Lab, packages: Path) -> None:
    with step("Docker loads the packaged image, which does not run as root"):
        (archive,), (binary,) = packages.glob("*.image.tar"), packages.glob("trimaran-*-linux-???64")
        name = run("docker", "load", "--input", archive).split()[-1]
        check(run("docker", "inspect", "--format={{.Config.User}}", name).strip() == "65532:65532", "wrong user")
        if images.shared_libraries(binary):
            print("note    the binary is not static, so the image is rebuilt with its libraries")
            run("docker", "load", "--input", images.build(binary, name, lab.directory))


def check_cluster(writer: Writer, size: int) -> None:
    """Waits until the cluster is healthy with `size` members, and checks the client's writes on every published port."""
    wait_for("a healthy cluster", lambda: compose("exec n1 trimaran status").startswith("healthy"))
    members = json.loads(compose("exec n1 trimaran member list -w json"))["members"]
    check(sorted(it["name"] for it in members) == [f"n{n + 1}" for n in range(size)], f"the members are {members}")
    writer.verify()


def check_dashboard(url: str) -> None:
    """Requests the page and edits a key with a browser's headers, since the server checks the host names of browsers."""
    browser = {"Accept-Language": "en", "User-Agent": "Mozilla/5.0", "Sec-Fetch-Site": "same-origin"}
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with direct.open(urllib.request.Request(f"{url}/ui", headers=browser), timeout=30) as page:
        check(b"<title>" in page.read(), f"{url}/ui is not an HTML page")
    headers = {**browser, "Origin": url, "Content-Type": "application/json", "Trimaran-Dashboard": "1"}
    edit = json.dumps({"success": [{"request_put": {"key": encoded("edited"), "value": encoded(url)}}]}).encode()
    with direct.open(urllib.request.Request(f"{url}/ui/api/v3/kv/txn", edit, headers), timeout=30) as response:
        check(json.load(response)["succeeded"], "the dashboard cannot edit a key")


def exercise() -> None:
    with step("the dashboard opens on every published port"):
        for url in URLS.values():
            check_dashboard(url)
            check_dashboard(url.replace("127.0.0.1", "localhost"))
    with Writer(list(URLS.values())) as writer:
        with step("three nodes form a healthy cluster"):
            check_cluster(writer, 3)
        with step("writes continue while each node in turn is killed"):
            for name in URLS:
                compose(f"kill {name}")
                writer.wait_for_progress()
                compose("up --wait")
                check_cluster(writer, 3)
        with step("the profile `five` adds two nodes, which can be removed again"):
            compose("--profile five up --wait")
            check_cluster(writer, 5)
            compose("exec n1 trimaran member remove n5")
            compose("exec n1 trimaran member remove n4")
            compose("down --volumes n4 n5")
            check_cluster(writer, 3)
        with step("a node that has lost its volume is replaced"):
            compose("down --volumes n1")
            check("trimaran_n1" not in run("docker", "volume", "ls"), "the volume was not deleted")
            compose("up --wait")
            check_cluster(writer, 3)
        with step("the data survives `down` and `up`"):
            compose("down")
            compose("up --wait")
            check_cluster(writer, 3)
        print(f"note    all {len(writer.acknowledged)} acknowledged writes were read back")
    compose("down --volumes")


def test(lab: Lab, packages: Path) -> None:
    with docker.daemon(lab):
        load_image(lab, packages)
        compose("up --wait")
        exercise()


def test_from_source(lab: Lab, keep_binary: Path | None) -> None:
    with docker.daemon(lab):
        docker.import_rust_image(lab.directory)
        with step("`docker compose up` builds the image from source, and starts the nodes"):
            compose("up --wait", timeout=BUILD_SECONDS)
        if keep_binary:
            compose(f"cp n1:/usr/bin/trimaran {keep_binary.resolve()}")
        exercise()
