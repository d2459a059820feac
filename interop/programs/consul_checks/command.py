"""Tests the `consul` command. Locks and watches keep running in the background while the leader is killed."""

import base64
import json

from harness import Process, check, step, wait_for

from .servers import HOST, Servers
from .tools import Consul

# The session TTL that `consul lock` uses.
LOCK_TTL_SECONDS = 15


def keys(servers: Servers, consul: Consul) -> None:
    consul("kv put -flags=18446744073709551615 cli/a one")
    consul("kv put cli/folder/b two")
    index = servers.get("kv/cli/a")[0]["ModifyIndex"]
    with servers.leader_killed():
        consul.prints("kv get -detailed cli/a", rf"(?s)Flags +18446744073709551615\n.*ModifyIndex +{index}\n.*one")
        consul(f"kv put -cas -modify-index={index} cli/a three")
        consul.fails(f"kv put -cas -modify-index={index} cli/a four", "CAS failed")
        consul.prints("kv get -keys cli/", "^cli/a\ncli/folder/$")
        exported = consul("kv export cli/")
        consul("kv delete -recurse cli/")
        consul.fails("kv get cli/a", "No key exists")
        consul("kv import -", input=exported)
        consul.prints("kv get -recurse cli/", "^cli/a:three\ncli/folder/b:two$")


def catalog(servers: Servers, consul: Consul) -> None:
    consul("services register -name=mail -id=mail-1 -port=25 -tag=v1 -meta=zone=a")
    with servers.leader_killed():
        consul.prints("catalog services -tags", r"(?m)^mail +v1$")
        consul.prints("catalog nodes -service=mail", rf"(?m)^{HOST} .* 127\.0\.0\.1 +dc1$")
        consul.prints(f"catalog services -node={HOST}", r"(?m)^mail$")
        consul.prints("catalog datacenters", "^dc1$")
        consul("maint -enable -service=mail-1 -reason=upgrade")
        consul.prints("maint", "upgrade")
        wait_for("no healthy instance", lambda: not servers.get("health/service/mail?passing"))
        consul("maint -disable -service=mail-1")
        wait_for("a healthy instance", lambda: servers.get("health/service/mail?passing"))
        consul("services deregister -id=mail-1")
        wait_for("the service to be removed", lambda: "mail" not in consul("catalog services"))
    consul.prints("members", r"alive +server .* dc1")
    consul.prints("operator raft list-peers", r" leader +true")
    consul.prints("members", rf"(?m)^{HOST} .* alive +client .* dc1")
    consul.prints("info", "server = false")


def watches(servers: Servers, consul: Consul) -> None:
    def wait_for_output(name: str, text: str) -> None:
        wait_for(f"{text} in the watch of type {name}", lambda: text in watchers[name].output())

    def change(value: str) -> None:
        consul(f"kv put watched/key {value}")
        consul(f"services register -name=watched -tag={value}")
        consul(f"event -name=deploy {value}")
        for name in ("key", "keyprefix", "event"):
            wait_for_output(name, base64.b64encode(value.encode()).decode())
        for name in ("services", "service"):
            wait_for_output(name, json.dumps(value))

    types = {
        "key": "-key=watched/key",
        "keyprefix": "-prefix=watched/",
        "services": "",
        "service": "-service=watched",
        "event": "-name=deploy",
    }
    watchers = {name: consul.start(f"watch-{name}", f"watch -type={name} {it} cat") for name, it in types.items()}
    change("before")
    with servers.leader_killed():
        change("after")
    for name, watcher in watchers.items():
        watcher.kill()
        check("errored" not in watcher.output(), f"the {name} watch reported an error:\n{watcher.output()}")


def lock(servers: Servers, consul: Consul) -> None:
    def contend(name: str) -> Process:
        job = f"echo {name} begins >> jobs; until [ -e {name}.done ]; do sleep 0.2; done; echo {name} ends >> jobs"
        return consul.start(f"lock-{name}", f"lock -child-exit-code -monitor-retry=0 -name={name} locks/job", job)

    directory = servers.lab.directory
    lines = lambda: (directory / "jobs").read_text().splitlines()
    first = contend("first")
    wait_for("the first job", lines)
    second = contend("second")
    wait_for("the second session", lambda: any(it["Name"] == "second" for it in servers.get("session/list")))
    with servers.leader_killed():
        servers.outlast_session(LOCK_TTL_SECONDS)
        check(first.is_running() and second.is_running(), f"a command exited early:\n{first.output()}{second.output()}")
        for name, process in {"first": first, "second": second}.items():
            (directory / f"{name}.done").touch()
            wait_for(f"the {name} job to end", lambda it=process: not it.is_running())
            check(process.child.returncode == 0, f"the {name} command failed:\n{process.output()}")
    check(lines() == ["first begins", "first ends", "second begins", "second ends"], f"the jobs wrote {lines()}")


def test(servers: Servers) -> None:
    consul = Consul(servers.lab, servers.address)
    with step("consul kv: put, get, check-and-set, export, import and delete, with the leader killed"):
        keys(servers, consul)
    with step("consul services, catalog and maint, with the leader killed; members, operator and info"):
        catalog(servers, consul)
    with step("consul watch: five watch types see changes before and after the leader is killed, without errors"):
        watches(servers, consul)
    with step("consul lock: a job keeps its lock when the leader is killed, and the next job waits for it"):
        lock(servers, consul)
