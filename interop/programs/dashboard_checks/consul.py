"""Checks the Consul view: services, hosts and keys."""

import json
import re
import urllib.parse
import urllib.request
from collections.abc import Callable
from typing import Any

from harness import Lab, Process, check, free_port, step
from playwright.sync_api import Browser

from . import clusters
from .browser import NARROW, WIDE, Tab

LIST, DETAIL = ".list", ".detail"
ODD = "-ü <i>&"
HOSTS = 5000


def test(lab: Lab, chromium: Browser) -> None:
    url = f"http://127.0.0.1:{free_port()}"

    def put(path: str, body: object) -> Any:
        request = urllib.request.Request(f"{url}/v1/{path}", json.dumps(body).encode(), method="PUT")
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.loads(response.read() or "null")

    def register(name: str, number: int, status: str, output: str) -> None:
        service = {"Service": name, "Port": 8080, "Tags": ["v1", "<b>eu</b>"]}
        health = {"Name": "HTTP", "CheckID": f"http:{name}", "ServiceID": name, "Status": status, "Output": output}
        node = {"Node": f"h{number}", "Address": f"10.0.0.{number}"}
        put("catalog/register", {**node, "Service": service, "Check": health})

    with clusters.node(lab, "server", "--open", f"--listen-consul-urls={url}") as (target, _), Tab(chromium, target.url) as tab:
        with step("the Consul view appears with the first client"):
            tab.go("consul")
            tab.sees("no Consul data yet")
            target.cli("service", "list")
            for number in range(1, 50):
                register("web", number, "passing", "200 OK")
            register("web", 50, "warning", "429 Too Many Requests")
            register("web", 51, "critical", "<script>alert(1)</script>")
            register(ODD, 1, "passing", "x" * 3000)
            tab.sees("Consul", "nav")
        with step("instances are counted by health and sorted worst first, and their output is escaped"):
            tab.sees(re.compile(r"web\s+1 critical\s+1 warning\s+49 passing"), LIST)
            tab.page.get_by_role("link", name="web").click()
            first = r"Critical\s+Node\s+h51\s+Address\s+10.0.0.51:8080.*<b>eu</b>.*<script>alert\(1\)</script>"
            tab.sees(re.compile(first, re.S), ".instances > li")
            tab.click("Next page")
            tab.sees("51–51 of 51", DETAIL)
        with step("a service with an odd name is found and its command works, also on a phone"):
            tab.page.set_viewport_size(NARROW)
            tab.role("link", "Back to the list").click()
            tab.check_width()
            tab.page.get_by_label("Find a service").fill("ü")
            tab.type("\n")
            tab.sees("1 service", LIST)
            tab.page.get_by_role("link", name=ODD).click()
            tab.sees("xxx…", DETAIL)
            tab.check_width()
            check("10.0.0.1:8080" in target.shell(tab.copy_command(DETAIL)), "the command shows something else")
        tab.page.set_viewport_size(WIDE)
        check_keys(tab, put)
        check_hosts(lab, target, tab, put)
        with step("ACLs hide services, hosts and keys"):
            put("acl/bootstrap", {})
            tab.go("consul", service="web")
            tab.sees(re.compile("ACLs may hide instances.*No instances to show", re.S), DETAIL)
            tab.click("Hosts")
            tab.sees(re.compile("ACLs may hide hosts.*No hosts to show", re.S))
            tab.go("consul", show="keys", key="app/leader")
            tab.sees(re.compile("ACLs may hide keys.*No keys to show", re.S), LIST)
            tab.sees("anonymous token is not allowed to read this", DETAIL)


def check_keys(tab: Tab, put: Callable[[str, object], Any]) -> None:
    with step("keys are listed by folder and in pages, and a lock shows its holder"):
        for number in range(60):
            put(f"kv/app/config/{number:02}", number)
        put(f"kv/app/{urllib.parse.quote(ODD)}", "<script>alert(1)</script>")
        session = put("session/create", {"Name": "scheduler", "TTL": "1h"})["ID"]
        put(f"kv/app/leader?acquire={session}&flags={2**64 - 1}", {"host": "h1"})
        tab.click("Keys")
        tab.page.get_by_role("link", name="app/").click()
        tab.sees(re.compile(r"config/\s+60 keys\s+leader\s+locked"), LIST)
        tab.page.get_by_role("link", name=ODD).click()
        tab.sees("<script>alert(1)</script>", DETAIL)
        tab.page.get_by_role("link", name="leader").click()
        tab.sees(re.compile(rf"Flags\s+{2**64 - 1}.*h1.*{session}\s+Name\s+scheduler\s+Node\s+server", re.S), DETAIL)
        put(f"session/destroy/{session}", None)
        tab.sees_no(session, DETAIL)
        tab.page.get_by_role("link", name="config/").click()
        tab.sees("1–50 of 60", LIST)
        tab.click("Next page")
        tab.sees("51–60 of 60", LIST)


def check_hosts(lab: Lab, target: clusters.Target, tab: Tab, put: Callable[[str, object], Any]) -> None:
    def agent(name: str) -> Process:
        flags = [f"--name={name}", f"--join={target.endpoints[0]}", f"--data-dir={lab.directory / name}"]
        listeners = [f"--listen-consul-urls=http://127.0.0.1:{free_port()}", "--listen-dns-urls=none"]
        return lab.start(name, [lab.trimaran, "agent", *flags, *listeners, "--leave-on-terminate"])

    with step("hosts show the health of their agents, sorted worst first"):
        first, second, third = map(agent, ["a1", "a2", "a3"])
        tab.click("Hosts")
        tab.sees("Alive 4")
        third.stop()
        tab.sees("Left 1")
        first.kill()
        second.kill()
        tab.sees(re.compile(r"Fewer than half of the agents.*a1\s+Presumed alive", re.S))
        agent("a2")
        tab.sees(re.compile(r"a1\s+Unresponsive\s+127.0.0.1\s+0\s+Critical\s+Serf Health Status"), "tbody tr")
        tab.sees(re.compile(r"a1\s+Failed"), "tbody tr")
    with step(f"{HOSTS} hosts are paged, searched and selected by state, also on a phone"):
        nodes = [{"Node": f"n{number}", "Address": f"10.1.{number // 250}.{number % 250}"} for number in range(HOSTS)]
        for start in range(0, HOSTS, 100):
            put("txn", [{"Node": {"Verb": "set", "Node": node}} for node in nodes[start : start + 100]])
        tab.click("No agent 5,051")
        tab.sees(re.compile(r"h51\s+No agent\s+10.0.0.51\s+1\s+Critical\s+HTTP <script>"), "tbody tr")
        tab.click("Next page")
        tab.sees("51–100 of 5,051")
        tab.page.set_viewport_size(NARROW)
        tab.check_width()
        tab.page.get_by_label("Find a name or an address").fill("10.1.19.249")
        tab.type("\n")
        tab.sees(re.compile(r"n4999.*1 host", re.S))
        tab.page.set_viewport_size(WIDE)
