"""Tests two hosts that define the same service, one in JSON and one in HCL, as they fail, recover and leave."""

import json
import signal
from collections.abc import Callable

from harness import Process, check, run, step, wait_for

from .instances import web_server
from .machines import Host
from .servers import Servers

# A health check script that prints the number in the `status` file and uses it as its exit code.
SCRIPT = "read code < {}/status; echo status $code; exit $code"
CHECK_URL = "http://127.0.0.1:8500/v1/agent/check/register"
WEB_HCL = """
enable_local_script_checks = true
node_meta { rack = "2" }
service {
  name = "web"
  port = 8080
  checks = [
    { id = "page", http = "http://localhost:8080/", interval = "1s" },
    { id = "script", args = ["/bin/sh", "-c", "SCRIPT"], interval = "1s" },
  ]
}
"""


def web_json(script: str) -> str:
    page = {"id": "page", "http": "http://localhost:8080/", "interval": "1s"}
    checks = [page, {"id": "script", "args": ["/bin/sh", "-c", script], "interval": "1s"}]
    service = {"name": "web", "port": 8080, "checks": checks}
    return json.dumps({"enable_local_script_checks": True, "node_meta": {"rack": "1"}, "service": service})


def start_host(servers: Servers, number: int) -> Host:
    script = SCRIPT.format(servers.lab.directory / f"host{number}.d")
    definition = {"web.json": web_json(script)} if number == 1 else {"web.hcl": WEB_HCL.replace("SCRIPT", script)}
    return Host(servers, number, {"status": "0\n", **definition})


def start_web(host: Host) -> Process:
    """Starts a web server that only listens on the host's loopback interface."""
    return host.lab.start(f"{host.name}-web", [*host.enter, *web_server(host.lab, f"{host.name}-web", 8080)])


def wait_until_equal(what: str, probe: Callable[[], object], expected: object) -> None:
    def is_equal() -> bool:
        found = probe()
        check(found == expected, repr(found))
        return True

    wait_for(f"{what} to be {expected}", is_equal)


def wait_for_dns(observer: Host, service: str, *hosts: Host) -> None:
    addresses = [host.address for host in hosts]
    wait_until_equal(f"{service} in {observer.name}'s DNS", lambda: observer.resolve(f"{service}.service.consul"), addresses)


def wait_for_member(observer: Host, host: Host, status: str | None) -> None:
    def row() -> list[str] | None:
        rows = map(str.split, observer.consul("members").splitlines())
        return next(([it[1].partition(":")[0], *it[2:4]] for it in rows if it[0] == host.name), None)

    wait_until_equal(f"the member {host.name}", row, status and [host.address, status, "client"])


def nodes_of(servers: Servers, service: str) -> list[str]:
    return [it["Node"] for it in servers.get(f"catalog/service/{service}")]


def scripts(servers: Servers, *hosts: Host) -> None:
    for host in hosts:
        checks = lambda it=host: servers.get(f"health/node/{it.name}")
        result = lambda all=checks: [(it["Status"], it["Output"]) for it in all() if it["CheckID"] == "script"]
        for code, status in {1: "warning", 2: "critical", 0: "passing"}.items():
            (host.agent.files / "status").write_text(f"{code}\n")
            wait_until_equal(f"the script of {host.name}", result, [(status, f"status {code}\n")])
        body = json.dumps({"Name": "other", "Args": ["/bin/true"], "Interval": "1s"})
        response = run(*host.enter, "curl", "-sXPUT", "--noproxy", "*", "-d", body, CHECK_URL)
        check("Scripts are disabled" in response, f"a script from the API gets {response!r}")


def reload(servers: Servers, host: Host) -> None:
    ports = lambda: [it["ServicePort"] for it in servers.get("catalog/service/mail")]
    file = host.agent.files / "mail.hcl"
    file.write_text('service {\n  name = "mail"\n  port = 25\n}\n')
    host.consul("reload")
    wait_until_equal("the ports", ports, [25])
    file.write_text('service {\n  name = "mail"\n  port = = 26\n}\n')
    host.consul.fails("reload", "mail.hcl:3")
    host.consul("maint -disable -service=mail")
    check(ports() == [25], f"an invalid file changed the ports to {ports()}")
    file.write_text('service {\n  name = "mail"\n  port = 587\n}\n')
    host.agent.process.child.send_signal(signal.SIGHUP)
    wait_until_equal("the ports", ports, [587])
    file.unlink()
    host.consul("reload")
    wait_until_equal("the ports", ports, [])


def ownership(servers: Servers, first: Host, second: Host) -> None:
    for host in (first, second):
        host.consul("services register -name=cache")
    wait_for_dns(first, "cache", first, second)
    second.consul("services deregister -id=cache")
    first.agent.process.kill()
    servers.put("catalog/deregister", {"Node": first.name, "ServiceID": "cache"})
    first.agent.start()
    wait_for_dns(second, "cache", first)
    servers.put("catalog/register", {"Node": first.name, "SkipNodeUpdate": True, "Service": {"Service": "foreign"}})
    wait_until_equal("the nodes of a service that no agent has", lambda: nodes_of(servers, "foreign"), [])
    servers.put("catalog/deregister", {"Node": first.name})
    wait_for_dns(second, "cache", first)


def partition(first: Host, second: Host) -> None:
    first.consul("services register -name=old")
    wait_for_dns(second, "old", first)
    wait_for_dns(first, "web", first, second)
    first.cut_off()
    wait_for_dns(second, "web", second)
    wait_for_member(second, first, "failed")
    check(second.address in first.resolve("web.service.consul"), "the agent did not serve its cached DNS response")
    first.consul("services register -name=queue")
    first.consul("services deregister -id=old")
    first.reconnect()
    wait_for_member(second, first, "alive")
    wait_for_dns(second, "web", first, second)
    wait_for_dns(second, "queue", first)
    wait_for_dns(second, "old")


def leave(servers: Servers, first: Host, second: Host) -> None:
    first.consul("leave")
    wait_for("the agent to end", lambda: not first.agent.process.is_running())
    check(first.agent.process.child.returncode == 0, f"the agent failed:\n{first.agent.process.output()}")
    wait_for_member(second, first, "left")
    check(nodes_of(servers, "web") == [second.name], "the services of the host are still there")
    first.agent.start()
    wait_for_member(second, first, "alive")
    wait_for_dns(second, "web", first, second)


def force_leave(servers: Servers, first: Host, second: Host) -> None:
    first.agent.process.kill()
    wait_for_member(second, first, "failed")
    check(nodes_of(servers, "web") == [first.name, second.name], "the services of a failed host are gone")
    # The kernel may still retransmit a heartbeat from when the host was partitioned, which would register it again.
    wait_for("the host's last packets", lambda: not run(*first.enter, "ss", "--no-header", "--tcp", "state", "fin-wait-1"))
    wait_for_member(second, first, "failed")
    second.consul(f"force-leave {first.name}")
    wait_for_member(second, first, "left")
    check(nodes_of(servers, "web") == [second.name], "the services of the host are still there")
    second.consul(f"force-leave -prune {first.name}")
    wait_for_member(second, first, None)


def start_alone(first: Host, second: Host) -> None:
    first.cut_off()
    first.agent.start()
    first.consul("services register -name=early")
    first.consul("maint -enable -service=web -reason=booting")
    first.consul.prints("maint", "booting")
    first.reconnect()
    wait_for_dns(second, "early", first)
    wait_for_dns(second, "web", second)


def test(servers: Servers) -> None:
    with step("two hosts define one service in JSON and in HCL, check it on their loopback, and find it in DNS"):
        first, second = start_host(servers, 1), start_host(servers, 2)
        web, _ = start_web(first), start_web(second)
        for host in (first, second):
            wait_for_dns(host, "web", first, second)
        first.consul.prints("catalog nodes -filter=Meta.rack==2", r"^Node .*\nhost2 .* 10\.0\.0\.2 +dc1$")
    with step("leader killed: scripts from both files set status and output; the API rejects a script"):
        with servers.leader_killed():
            scripts(servers, first, second)
    with step("consul reload and SIGHUP add, change and remove a service; a broken file changes nothing"):
        reload(servers, first)
    with step("leader and one web server killed: only the instance on that host fails"), servers.leader_killed():
        web.kill()
        wait_for_dns(first, "web", second)
        start_web(first)
    with step("an agent keeps its services across a restart, and reverts changes that others make to its node"):
        ownership(servers, first, second)
    with step("a partitioned host is removed from DNS, serves cached responses, and syncs when it reconnects"):
        partition(first, second)
    with step("consul leave removes a host, and it can join again"):
        leave(servers, first, second)
    with step("consul force-leave removes a dead host, and -prune its entry in consul members"):
        force_leave(servers, first, second)
    with step("an agent that starts while partitioned accepts registrations, and syncs them when it reconnects"):
        start_alone(first, second)
