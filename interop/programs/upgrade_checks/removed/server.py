"""Tests the replacements for the removed features of `trimaran server` and `trimaran doctor`."""

import json

from consul_checks import machines
from harness import Lab, Process, check, run, wait_for

from ..cluster import Release, Releases
from .inventory import SERVER_FLAGS
from .members import UNHEALTHY, Member, Members, attempt, expect_failure
from .zookeeper import OK, kazoo, read_anonymously


def check_flags(lab: Lab, releases: Releases) -> None:
    file = lab.directory / "removed.yaml"
    data = lab.directory / "unused"
    for flag, (value, replacement) in SERVER_FLAGS.items():
        settings = {"data-dir": data, "protocol": "paxos", flag: value}
        file.write_text("".join(f"{name}: {it}\n" for name, it in settings.items()))
        for flags, variables in [
            ([f"--{name}={it}" for name, it in settings.items()], {}),
            ([], {f"TRIMARAN_{name.upper().replace('-', '_')}": str(it) for name, it in settings.items()}),
            ([f"--config-file={file}"], {}),
        ]:
            dry_run = ["doctor", "--", "trimaran", "server", *flags]
            run(releases.old.trimaran, *dry_run, env=variables)
            expect_failure(replacement, releases.new.trimaran, *dry_run, code=UNHEALTHY, env=variables)
            expect_failure(replacement, releases.new.trimaran, "server", *flags, env=variables)
            check(not data.exists(), f"a server with --{flag} created its data directory")


def check_rejected_unchanged(cluster: Members, releases: Releases, release: Release, reason: str) -> None:
    """Tries the new release on a member that was stopped, and on one that was killed. Both then return to `release`."""
    for member, stop in zip(cluster.all, (Process.stop, Process.kill)):
        stop(member.process)
        before = member.checksums()
        expect_failure(reason, releases.new.trimaran, *cluster.line(member))
        after = member.checksums()
        changed = {file for file, _ in before.items() ^ after.items()}
        check(before and not changed, f"the new release changed {changed}")
        cluster.start(member, release)
        cluster.wait_until_ready()
        check("kept" in cluster.command(release, "get key"), "the key was lost")


def check_cluster_version_1(lab: Lab, releases: Releases) -> None:
    cluster = Members(lab, "first", 3)
    for release in (releases.first, releases.old):
        with cluster.running(release):
            if release is releases.first:
                cluster.command(release, "put key kept")
            doctor = [releases.new.trimaran, cluster.endpoints, "--dial-timeout=10s", "doctor"]
            expect_failure("cluster version 1 is no longer supported", *doctor, code=UNHEALTHY)
            check_rejected_unchanged(cluster, releases, release, "needs at least 2")
    with cluster.running(releases.old):
        wait_for("version 2", lambda: "cluster version 2" in cluster.command(releases.old, "upgrade finish"))
        cluster.command(releases.old, "status --wait")
    with cluster.running(releases.new):
        check("kept" in cluster.command(releases.new, "get key"), "the key was lost")


def check_custom_quorums(lab: Lab, releases: Releases) -> None:
    old, new = releases.old, releases.new
    cluster = Members(lab, "weighted", 3)
    backup = lab.directory / "weighted.snap"
    with cluster.running(old, lambda _: ["--protocol=paxos", "--quorums=3/3", "--votes=weighted1=2,weighted2=2"]):
        cluster.command(old, "put key kept")
        # Dropping the flags is not enough, because the data directory records the quorums.
        member = cluster.all[0]
        member.flags, flags = ["--protocol=paxos"], member.flags
        expect_failure("snapshot save", new.trimaran, "doctor", "--", *cluster.line(member), code=UNHEALTHY)
        member.flags = flags
        run(old.trimaran, f"--endpoints={member.url}", "--dial-timeout=10s", "snapshot", "save", backup)
    for member in cluster.all:
        member.flags = ["--protocol=paxos"]
        before = member.checksums()
        expect_failure("snapshot save", new.trimaran, *cluster.line(member))
        check(member.checksums() == before, f"the new release changed the data directory of {member.name}")
        member.data.rename(member.data.with_suffix(".old"))
        restore = ["recover", "cluster", backup, "--protocol=paxos", "--bump-revision=1000000000"]
        run(new.trimaran, *restore, *member.identity(cluster.peers))
    with cluster.running(new, lambda _: ["--protocol=paxos"]):
        check("kept" in cluster.command(new, "get key"), "the key was lost")
        check("can tolerate 1" in cluster.command(new, "status --wait"), "the new cluster does not use majorities")


def check_anonymous_etcd(lab: Lab, releases: Releases) -> None:
    old, new = releases.old, releases.new
    cluster = Members(lab, "anonymous", 1)
    port = cluster.all[0].zookeeper_port
    with cluster.running(old, lambda it: [it.zookeeper_flag(), "--anonymous-etcd"]):
        cluster.command(old, "put key kept")
        with kazoo(port) as client:
            client.create("/znode", b"kept")
        check("closed, except for etcd" in cluster.command(new, "auth status"), "`auth status` does not warn")
        _, report = attempt(new.trimaran, cluster.endpoints, "--dial-timeout=10s", "doctor")
        check("still serves anonymous etcd clients" in report, f"`doctor` does not warn:\n{report}")
        for words in (
            "user add root:secret",
            "user add app:secret",
            "role add app",
            "role grant-permission app readwrite key",
            "role grant-permission app readwrite / --prefix --keyspace zookeeper",
            "user grant-role app app",
            "auth enable",
        ):
            cluster.command(old, words)
    for release in (new, old):
        with cluster.running(release, lambda it: [it.zookeeper_flag()]):
            etcdctl = ["etcdctl", cluster.endpoints, "--command-timeout=60s", "get", "key"]
            check("kept" in run(*etcdctl, "--user=app:secret"), "the user cannot read the key")
            expect_failure("user name is empty", *etcdctl)
            # As the upgrade guide warns, ZooKeeper clients now need a user too.
            check(read_anonymously(port) != OK, "an anonymous ZooKeeper client can still read")
            with kazoo(port, auth_data=[("digest", "app:secret")]) as client:
                check(client.get("/znode")[0] == b"kept", "the user cannot read the znode")


def check_disabled_authentication(lab: Lab, releases: Releases) -> None:
    old, new = releases.old, releases.new
    cluster = Members(lab, "disabled", 1)
    password = lab.directory / "disabled.password"
    password.write_text("secret")
    warning = "--root-password-file will fail to start"

    def flags(_: Member) -> list[str]:
        return [f"--root-password-file={password}"]

    def report() -> str:
        return run(new.trimaran, cluster.endpoints, "--dial-timeout=10s", "--user=root:secret", "doctor")

    with cluster.running(old, flags):
        wait_for("authentication", lambda: cluster.command(old, "auth disable --user=root:secret"))
        check(warning in report(), f"`doctor` does not warn:\n{report()}")
    expect_failure("cannot enable authentication", new.trimaran, *cluster.line(cluster.all[0]))
    with cluster.running(old, flags):
        cluster.command(old, "auth enable")
        check(warning not in report(), f"`doctor` still warns:\n{report()}")
    with cluster.running(new, flags):
        cluster.command(new, "put key value --user=root:secret")


def check_audit_users(lab: Lab, releases: Releases) -> None:
    cluster = Members(lab, "audited", 1)
    with cluster.running(releases.old):
        users = ["user add root:secret", "user add ann:secret", "role add root"]
        for words in [*users, "user grant-role root root", "user grant-role ann root", "auth enable"]:
            cluster.command(releases.old, words)
    for name, release, flags, selection in [
        ("users", releases.old, ["--audit-users=ann"], "."),
        ("filter", releases.new, [], 'select(.user == "ann")'),
        ("prefix", releases.new, ["--audit-prefix=of-ann"], "."),
    ]:
        log = lab.directory / f"audit-{name}.json"
        with cluster.running(release, lambda _: [f"--audit-log={log}", "--audit-also=writes", *flags]):
            for user in ("root", "ann"):
                cluster.command(release, f"put of-{user} value --user={user}:secret")
            wait_for("the audit record", lambda: "of-ann" in log.read_text())
        records = run("jq", selection, log)
        check("of-ann" in records and "of-root" not in records, f"with the {name}, the log has {records}")


def check_trust_peer_network(lab: Lab, releases: Releases) -> None:
    run("ip", "address", "add", f"{machines.BRIDGE[0]}/24", "dev", "wire")
    cluster = Members(lab, "trusting", 1, host=machines.BRIDGE[0])

    def severities(release: Release, *flags: str) -> list[str]:
        # Ignore the exit code, since `doctor` may also report problems with the test machine.
        report = json.loads(attempt(release.trimaran, cluster.endpoints, "doctor", "-wjson", *flags)[1])
        return [it["severity"] for it in report["findings"] if it["check"] == "access"]

    with cluster.running(releases.old, lambda _: ["--insecure"]):
        check(severities(releases.old) == ["critical"], "the old `doctor` accepts the peer port without its flag")
        check(severities(releases.old, "--trust-peer-network") == ["notice"], "the old flag has no effect")
    with cluster.running(releases.new, lambda _: ["--insecure"]):
        check(severities(releases.new) == ["notice"], "`doctor` does not accept the peer port")
