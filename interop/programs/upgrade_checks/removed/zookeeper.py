"""Tests the replacements for the removed ZooKeeper flags, script symlinks and shell file support."""

import contextlib
import importlib
import shutil
import socket
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness import ROOT, Lab, check, free_port, run, wait_for

from ..cluster import Releases, check_rejected
from .members import UNHEALTHY, Member, Members, expect_failure, wait_until_ready

ZK_SERVER = Path("/usr/share/zookeeper/bin/zkServer.sh")
JAAS = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_ann="secret"; };\n'
AS_ANN = {"sasl_options": {"mechanism": "DIGEST-MD5", "username": "ann", "password": "secret"}}
# The operation and error codes of the ZooKeeper protocol.
EXISTS, SASL = 3, 102
OK, AUTH_REQUIRED = 0, -124


def read_anonymously(port: int, fail_login: bool = False) -> int | None:
    """Returns the error code of a read, or None if the connection is closed instead.

    This uses a raw socket, because kazoo gives up after a failed login.
    """
    with socket.create_connection(("127.0.0.1", port), 60) as connection, connection.makefile("rb") as responses:

        def call(request: bytes) -> bytes:
            with contextlib.suppress(ConnectionError):
                connection.sendall(struct.pack(">i", len(request)) + request)
                return responses.read(int.from_bytes(responses.read(4), "big"))
            return b""

        check(call(struct.pack(">iqiqi16x", 0, 0, 30_000, 0, 16)), "failed to open a session")
        if fail_login:
            call(struct.pack(">iii", 1, SASL, 0))
            call(struct.pack(">iii5s", 2, SASL, 5, b"wrong"))
        response = call(struct.pack(">iiic?", 3, EXISTS, 1, b"/", False))
        return struct.unpack_from(">12xi", response)[0] if response else None


@contextlib.contextmanager
def kazoo(port: int, **options: object) -> Iterator[Any]:
    client = importlib.import_module("kazoo.client").KazooClient(f"127.0.0.1:{port}", 30, **options)
    client.start(120)
    yield client
    client.stop()
    client.close()


def write_jaas(file: Path, text: str = JAAS) -> Path:
    file.touch(0o600)
    file.write_text(text)
    return file


def check_flags(lab: Lab, releases: Releases) -> None:
    """Starts with a cluster that has no `zoo.cfg`, since only such a cluster needed the flags."""
    cluster = Members(lab, "keeper", 3)
    port = cluster.all[0].zookeeper_port
    users = write_jaas(lab.directory / "jaas.conf")

    def neither(it: Member) -> list[str]:
        return [it.zookeeper_flag(), f"--zookeeper-sasl-users={users}"]

    def removed(it: Member) -> list[str]:
        flags = ["--zookeeper-read-only-mode", "--zookeeper-allow-failed-sasl", "--zookeeper-super-users=ann"]
        return [*neither(it), *flags]

    def replacements(it: Member) -> list[str]:
        file = it.data.with_suffix(".cfg")
        file.write_text(f"dataDir={it.data}\nclientPort={it.zookeeper_port}\nallowSaslFailedClients=true\nsuperUser=ann\n")
        return [*neither(it), f"--zookeeper-config={file}", "-Dreadonlymode.enabled=true"]

    with cluster.running(releases.old, neither):
        acl = importlib.import_module("kazoo.security").make_digest_acl("owner", "secret", all=True)
        with kazoo(port, **AS_ANN) as client:
            client.create("/private", b"kept", acl=[acl])
            check_rejected("NoAuth", lambda: client.get("/private"))
        check(read_anonymously(port, fail_login=True) != OK, "a failed login is tolerated by default")
    # The replacements must work in both releases, so that they can be put in place first and survive a rollback.
    for release, flags in [(releases.old, removed), (releases.old, replacements), (releases.new, replacements)]:
        with cluster.running(release, flags):
            with kazoo(port, **AS_ANN) as client:
                check(client.get("/private")[0] == b"kept", "the znode was lost")
            check(read_anonymously(port, fail_login=True) == OK, "a failed login closes the connection")
            for other in cluster.all[1:]:
                other.process.kill()
            isro = ["curl", "-s", "-m10", f"telnet://127.0.0.1:{port}"]
            wait_for("read-only mode", lambda: run(*isro, input="isro") == "ro")
            with kazoo(port, read_only=True) as client:
                check("private" in client.get_children("/"), "the member serves no reads without a quorum")


class Installation:
    """A standalone ZooKeeper installation whose `java.env` requires clients to log in."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.home = lab.directory / "zookeeper"
        self.port = free_port()
        self.znodes: set[str] = set()
        self.script = self.home / "bin/zkServer.sh"
        self.trimaran = self.home / "bin/trimaran"
        self.config = self.home / "conf/zoo.cfg"
        self.shell_file = self.home / "conf/java.env"
        for directory in (self.script.parent, self.config.parent):
            directory.mkdir(parents=True)
        self.config.write_text(f"dataDir={self.home}/data\nclientPort={self.port}\nclientPortAddress=127.0.0.1\n")
        self.jaas_option = f"-Djava.security.auth.login.config={write_jaas(self.home / 'jaas.conf')}"
        options = f"-Dzookeeper.sessionRequireClientSASLAuth=true {self.jaas_option}"
        self.shell_file.write_text(f'SERVER_JVMFLAGS="{options}"\n')
        self.script.symlink_to("trimaran")

    def install(self, binary: Path) -> None:
        self.trimaran.unlink(missing_ok=True)
        self.trimaran.symlink_to(binary)

    def restore_script(self) -> None:
        """Replaces the symlink with the real script, and points that at the `java` wrapper."""
        self.script.unlink()
        shutil.copy(ZK_SERVER, self.script)
        wrapper = self.home / "lib/trimaran/bin/java"
        wrapper.parent.mkdir(parents=True)
        shutil.copy(ROOT / "deploy/zookeeper/bin/java", wrapper)
        # Debian's `zkEnv.sh` has fixed paths, so use one that reads `java.env` as Apache's does.
        variables = {"ZOOCFGDIR": self.config.parent, "ZOOCFG": self.config, "ZOO_LOG_DIR": self.home, "JAVA": wrapper}
        lines = [*(f"{name}={value}" for name, value in variables.items()), f". {self.shell_file}"]
        self.script.with_name("zkEnv.sh").write_text("\n".join(lines) + "\n")

    def dry_run(self) -> str:
        return run(self.script, "start-foreground", env={"TRIMARAN_DOCTOR": "true"}, timeout=120)

    def check_serves(self, *command: str | Path) -> None:
        """Runs the server, and checks that it still requires a login and has the znodes of all earlier runs."""
        process = self.lab.start("zookeeper", command)
        wait_until_ready(process, "http://127.0.0.1:2379")
        check(read_anonymously(self.port) == AUTH_REQUIRED, f"{command} does not require a login")
        with kazoo(self.port, **AS_ANN) as client:
            check(all(client.exists(path) for path in self.znodes), "a znode was lost")
            self.znodes.add(client.create("/run-", sequence=True))
        process.stop()


def check_scripts(lab: Lab, releases: Releases) -> None:
    old, new = releases.old.trimaran, releases.new.trimaran
    site = Installation(lab)
    by_script = [site.script, "start-foreground"]
    directly = [site.trimaran, "server", f"--zookeeper-config={site.config}"]
    for line, reason in [(by_script, "`java` wrapper"), (directly, "java.env")]:
        site.install(old)
        site.check_serves(*line)
        expect_failure(reason, new, "doctor", "--", *line, code=UNHEALTHY)
        site.install(new)
        expect_failure(reason, *line)

    # Each replacement must also work after a rollback.
    site.restore_script()
    check("java.env" not in site.dry_run(), "`doctor` warns about a shell file that the script has read")
    for binary in (new, old):
        site.install(binary)
        site.check_serves(*by_script)

    # Debian's script does not read `java.env`, so the server would no longer require a login.
    environment = site.script.with_name("zkEnv.sh")
    environment.write_text(environment.read_text().replace(f". {site.shell_file}", ""))
    site.install(new)
    lost = f"sessionRequireClientSASLAuth in {site.shell_file}"
    expect_failure(lost, *by_script, code=UNHEALTHY, env={"TRIMARAN_DOCTOR": "true"})
    expect_failure(lost, *by_script)

    site.shell_file.unlink()
    site.config.write_text(site.config.read_text() + "sessionRequireClientSASLAuth=true\n")
    for binary in (new, old):
        site.install(binary)
        site.check_serves(*directly, site.jaas_option)
