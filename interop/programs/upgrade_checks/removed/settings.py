"""Tests configurations that the old release accepts and the new one rejects, along with the fix for each."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from harness import Lab, Variables, run

from ..cluster import Releases
from .members import UNHEALTHY, expect_failure
from .zookeeper import JAAS, write_jaas


@dataclass
class Case:
    """`doctor` must report `finding` for the `rejected` command line with `variables`, and accept the `fixed` one."""

    finding: str
    rejected: list[str]
    fixed: list[str]
    variables: Variables = field(default_factory=dict)


def server_cases(home: Path) -> Iterator[Case]:
    server = ["trimaran", "server", f"--data-dir={home}/data"]
    ca = home / "ca.crt"
    for flag in (f"--trusted-ca-file={ca}", f"--peer-trusted-ca-file={ca}", "--peer-cert-allowed-cn=a"):
        yield Case(flag.partition("=")[0], [*server, flag], server)
    file = home / "server.yaml"
    file.write_text(f"data-dir: {home}/data\n")
    from_file = ["trimaran", "server", f"--config-file={file}"]
    yield Case("--trusted-ca-file", [*from_file, f"--trusted-ca-file={ca}"], from_file)


def zookeeper_cases(home: Path) -> Iterator[Case]:
    def server(name: str, *settings: str, data: Path = home / "data") -> list[str]:
        file = home / f"{name}.cfg"
        file.write_text("\n".join([f"dataDir={data}", "clientPort=2181", "clientPortAddress=127.0.0.1", *settings, ""]))
        return ["trimaran", "server", f"--zookeeper-config={file}"]

    plain = server("plain")
    yield Case("ssl.clientAuth", server("client-auth", "ssl.clientAuth=need"), plain)
    for variable in ("KAFKA_OPTS", "JAVA_OPTS", "SERVER_JVMFLAGS", "PULSAR_EXTRA_OPTS"):
        yield Case(variable, plain, server("moved", "superUser=ann"), {variable: "-Dzookeeper.superUser=ann"})

    commented = write_jaas(home / "commented.jaas", f"# The users.\n{JAAS}")
    valid = write_jaas(home / "valid.jaas")
    yield Case(commented.name, *([*plain, f"--zookeeper-sasl-users={file}"] for file in (commented, valid)))

    # The test has its own mount namespace, in which `tests/machines.sh` has replaced /run.
    inner, outer = Path("/run/inner"), Path("/run/outer")
    for volume in (inner / "version-2", outer):
        volume.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "tmpfs", volume)
    yield Case("volume", server("inner", data=inner), server("outer", data=outer))


def consul_cases(home: Path) -> Iterator[Case]:
    def server(name: str, **acl: object) -> list[str]:
        file = home / f"{name}.json"
        file.write_text(json.dumps({"data_dir": f"{home}/data", "bind_addr": "127.0.0.1", "acl": acl}))
        return ["consul", "agent", "-server", "-bootstrap", f"-config-file={file}"]

    enabled = server("enabled", enabled=True, default_policy="deny")
    yield Case("default_policy", server("disabled", default_policy="deny"), enabled)
    for variable, value in {"TRIMARAN_ANONYMOUS_ETCD": "true", "TRIMARAN_AUDIT_LOG": f"{home}/audit.json"}.items():
        yield Case(variable, enabled, enabled, {variable: value})


def check_rejected_settings(lab: Lab, releases: Releases) -> None:
    old, new = releases.old, releases.new
    home = lab.directory / "settings"
    run(old.trimaran, "certs", "init", f"--dir={home}")
    for case in [*server_cases(home), *zookeeper_cases(home), *consul_cases(home)]:
        run(old.trimaran, "doctor", "--", *case.rejected, env=case.variables)
        expect_failure(case.finding, new.trimaran, "doctor", "--", *case.rejected, code=UNHEALTHY, env=case.variables)
        expect_failure(case.finding, new.bin / case.rejected[0], *case.rejected[1:], env=case.variables)
        for release in (old, new):
            run(release.trimaran, "doctor", "--", *case.fixed)
