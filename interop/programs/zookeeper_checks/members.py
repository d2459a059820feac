"""Grows and shrinks an ensemble with rolling restarts and `reconfig`, while kazoo holds a session and writes."""

import contextlib
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import Lab, Member, check, free_port, step, wait_for

from . import kazoo_client, zkcli
from .servers import SUPER_USER, Ensemble, digest, mode

SETTINGS = f"tickTime=2000\nreconfigEnabled=true\nDigestAuthenticationProvider.superDigest={digest(SUPER_USER)}\n"


class Server(Member):
    """A member that is configured with a `zoo.cfg` file."""

    def __init__(self, lab: Lab, number: int) -> None:
        super().__init__(lab, f"grown{number}")
        self.number, self.port = number, free_port()
        self.line = f"server.{number}=127.0.0.1:{free_port()}:3888:participant;127.0.0.1:{self.port}"
        self.data.mkdir()
        (self.data / "myid").write_text(str(number))

    def command(self) -> list[str | Path]:
        return [self.lab.trimaran, "server", "--zookeeper-config", self.data / "zoo.cfg", f"--listen-client-urls={self.url}"]

    def restart(self, servers: list[Server]) -> None:
        if self.process and self.is_running():
            self.process.stop()
        (self.data / "zoo.cfg").write_text(f"{SETTINGS}dataDir={self.data}\n" + "\n".join(it.line for it in servers))
        self.start()

    def wait(self) -> None:
        wait_for(f"{self.name} to serve", lambda: mode(self.port))


@contextlib.contextmanager
def writing(client: Any) -> Iterator[None]:
    """Creates znodes during the block. Afterwards, all acknowledged znodes and the session must still exist."""
    session, created, is_done = client.client_id[0], [], threading.Event()

    def write() -> None:
        while not is_done.wait(0.02):
            with contextlib.suppress(Exception):
                created.append(client.create("/written/", sequence=True, makepath=True))

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        yield
    finally:
        is_done.set()
    writer.join()
    kept = {f"/written/{name}" for name in client.retry(client.get_children, "/written")}
    check(created and kept.issuperset(created), f"{len(set(created) - kept)} of {len(created)} znodes are lost")
    check(client.client_id[0] == session, "the session expired")


def listed(client: Any) -> list[str]:
    return list(client.retry(client.get, "/zookeeper/config")[0].decode().splitlines()[:-1])


def test(ours: Ensemble) -> None:
    lab = ours.lab
    kazoo_client.install(lab)
    servers = [Server(lab, number) for number in (1, 2, 3, 4, 5, 6)]
    first, five, sixth = servers[:3], servers[:5], servers[5]
    for server in first:
        server.restart(first)
    first[0].wait()
    with kazoo_client.connected(",".join(f"127.0.0.1:{it.port}" for it in servers)) as client:
        with step("members: three servers grow to five with new server lines and a rolling restart"), writing(client):
            for server in five[3:]:
                server.restart(five)
            for server in first:
                server.restart(five)
                server.wait()
            wait_for("five participants", lambda: listed(client) == [it.line for it in five])
        with step("members: zkCli adds a server with reconfig, and two of six can die"), writing(client):
            sixth.restart(servers)
            commands = (f"addauth digest {SUPER_USER}", f"reconfig -add {sixth.line}")
            output = zkcli.run_commands(lab, f"127.0.0.1:{first[0].port}", *commands)
            check("Committed new configuration" in output and sixth.line in output, output)
            sixth.wait()
            for server in servers[:2]:
                server.kill()
            client.retry(client.set, "/written", b"four of six")
        with step("members: kazoo replaces the list, with its version; then the others are killed"), writing(client):
            with kazoo_client.connected(f"127.0.0.1:{sixth.port}") as administrator:
                administrator.add_auth("digest", SUPER_USER)
                version = int(administrator.get("/zookeeper/config")[0].rpartition(b"=")[2], 16)
                administrator.reconfig(None, None, ",".join(it.line for it in servers[3:]), version)
            for server in servers[2:4]:
                server.kill()
            client.retry(client.set, "/written", b"two of three")
            check(listed(client) == [it.line for it in servers[3:]], f"the list is {listed(client)}")
    for server in servers:
        server.kill()
