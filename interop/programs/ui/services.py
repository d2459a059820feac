"""Checks the Services view."""

from __future__ import annotations

import json
import re
import urllib.request

from harness import Lab, check, free_port, step
from playwright.sync_api import Browser

from . import clusters
from .browser import NARROW, Tab

LIST, DETAIL = ".list", ".detail"
ODD = "-ü <i>&"


def test(lab: Lab, chromium: Browser) -> None:
    url = f"http://127.0.0.1:{free_port()}"

    def put(path: str, body: object) -> None:
        request = urllib.request.Request(f"{url}/v1/{path}", json.dumps(body).encode(), method="PUT")
        urllib.request.urlopen(request, timeout=60).close()

    def register(name: str, number: int, status: str, output: str) -> None:
        service = {"Service": name, "Port": 8080, "Tags": ["v1", "<b>eu</b>"]}
        health = {"Name": "HTTP", "CheckID": f"http:{name}", "ServiceID": name, "Status": status, "Output": output}
        node = {"Node": f"h{number}", "Address": f"10.0.0.{number}"}
        put("catalog/register", {**node, "Service": service, "Check": health})

    with clusters.node(lab, "services", f"--listen-consul-urls={url}") as (target, _), Tab(chromium, target.url) as tab:
        with step("the Services view appears with the first client"):
            tab.go("services")
            tab.sees("no Services data yet")
            target.cli("service", "ls")
            for number in range(1, 50):
                register("web", number, "passing", "200 OK")
            register("web", 50, "warning", "429 Too Many Requests")
            register("web", 51, "critical", "<script>alert(1)</script>")
            register(ODD, 1, "passing", "x" * 3000)
            tab.sees("Services", "nav")
        with step("instances are counted by health, the worst come first, and their texts stay text"):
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
        with step("ACLs hide the services"):
            put("acl/bootstrap", {})
            tab.sees(re.compile("ACLs may hide instances.*No instances to show", re.S), DETAIL)
