"""Starts the clusters that the dashboard is tested against: a dev cluster or a single node."""

import base64
import contextlib
import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from harness import Lab, Member, Process, check, fetch, run, wait_for

ROOT_PASSWORD = "correct-horse"


class Target:
    """A handle for accessing a cluster as a regular client. `url` is the dashboard URL."""

    def __init__(self, lab: Lab, url: str, endpoints: list[str], user: str | None = None) -> None:
        self.lab, self.url, self.endpoints = lab, url, endpoints
        self.options = ["--endpoints", ",".join(endpoints), *(["--user", user] if user else [])]

    def cli(self, *words: str, **options: Any) -> str:
        return run(self.lab.trimaran, *self.options, *words, **options)

    def background(self, *words: str) -> Process:
        return self.lab.start(words[0], [self.lab.trimaran, *self.options, *words])

    def shell(self, line: str) -> str:
        """Runs a command line that was displayed on the page."""
        return run("bash", "-c", line, env={"PATH": f"{self.lab.bin}:/usr/bin:/bin"}, errors="replace")

    def get(self, key: str, *flags: str) -> bytes | None:
        pairs = json.loads(self.cli("get", key, "-w", "json", *flags)).get("kvs")
        return base64.b64decode(pairs[0].get("value", "")) if pairs else None

    def keys(self, prefix: str, *flags: str) -> list[str]:
        return self.cli("get", "--prefix", prefix, "--keys-only", *flags).split()

    def metric(self, name: str) -> float:
        lines = fetch(f"http://{self.endpoints[0]}/metrics").splitlines()
        return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))

    def put_all(self, pairs: Mapping[bytes, bytes]) -> None:
        """Writes arbitrary bytes to `default`. Only works in a cluster without users."""

        def text(data: bytes) -> str:
            return base64.b64encode(data).decode()

        puts = [{"request_put": {"key": text(key), "value": text(value)}} for key, value in pairs.items()]
        for first in range(0, len(puts), 128):
            fetch(f"http://{self.endpoints[0]}/v3/kv/txn", {"success": puts[first : first + 128]})


@contextlib.contextmanager
def dev(lab: Lab, *flags: str) -> Iterator[Target]:
    """Starts a dev cluster. It runs in the foreground, so that its processes exit along with this script."""
    # Use the default directory, so that the displayed commands are as short as a user would see them.
    env = {"XDG_STATE_HOME": str(lab.directory)}
    (lab.logs / "dev.log").unlink(missing_ok=True)
    # The dev prompt stops the cluster at end of input. A FIFO that is also open for writing never reaches EOF.
    script = 'rm -f "$0"; mkfifo "$0"; exec "$@" <> "$0"'
    process = lab.start("dev", ["sh", "-c", script, lab.directory / "prompt", lab.trimaran, "dev", *flags], env)
    banner = wait_for("the dev cluster", lambda: "For development only" in process.output() and process.output())
    page, endpoints = re.search(r"Dashboard +(\S+)", banner), re.search(r"ETCDCTL_ENDPOINTS=(\S+)", banner)
    check(page and endpoints, f"no addresses in:\n{banner}")
    assert page and endpoints
    try:
        yield Target(lab, f"{page[1]}/", endpoints[1].split(","))
    finally:
        process.stop()
        run(lab.trimaran, "dev", "remove", env=env)


@contextlib.contextmanager
def node(
    lab: Lab, name: str, *flags: str, has_users: bool = False, has_tls: bool = False
) -> Iterator[tuple[Target, Member]]:
    """Starts a single-node cluster. If users are enabled, the target's commands run as root."""
    member = Member(lab, name)
    member.flags = ["--segment-bytes=8388608", *flags]
    if has_users:
        password = lab.directory / "root.password"
        password.touch(0o600)
        password.write_text(ROOT_PASSWORD)
        member.flags += [f"--root-password-file={password}", "--bcrypt-cost=4"]
    if has_tls:
        member.url = f"https://{member.address}"
        member.flags.append("--auto-tls")
    member.start()
    endpoint = member.url.removeprefix("http://")
    target = Target(lab, f"{member.url}/ui/", [endpoint], f"root:{ROOT_PASSWORD}" if has_users else None)
    if has_tls:
        target.options.append("--insecure-skip-tls-verify")
    wait_for(name, lambda: target.cli("del", "none"))
    try:
        yield target, member
    finally:
        member.kill()
