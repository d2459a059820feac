"""Checks the overview, cluster and failover views while injecting faults through a dev cluster's buttons."""

import re

from harness import Lab, check, step
from playwright.sync_api import Browser, expect

from . import clusters
from .browser import Tab
from .clusters import Target

NODES = ["n1", "n2", "n3"]


def test(lab: Lab, chromium: Browser) -> None:
    with clusters.dev(lab, "--ports", "auto") as target, Tab(chromium, target.url) as tab:
        for part in (healthy, failover, other_faults, dead_node, two_cuts):
            part(target, tab)


def act(tab: Tab, button: str, words: str) -> None:
    """Clicks a button in the fault lab and waits until its command succeeds."""
    tab.click(button)
    tab.sees(words, ".runs li")
    tab.sees_no("Running…", ".runs li")
    tab.sees_no("Failed", ".runs li")


def state(name: str) -> str:
    return f".lab-nodes [aria-label={name}] .lab-node"


def leader(tab: Tab) -> str:
    return str(tab.page.locator(".lab-nodes li", has=tab.page.locator(".icon-leader")).get_attribute("aria-label"))


def healthy(target: Target, tab: Tab) -> None:
    with step("the overview matches `status`, and its charts show the load"):
        target.cli("keyspace", "create", "orders", "--shards", "6")
        tab.go("overview")
        sentence = target.cli("status", "--wait").splitlines()[0]
        tab.sees(sentence.capitalize(), "h1")
        act(tab, "Start load", "trimaran bench put")
        tab.sees(re.compile(r"[1-9]\d\d+\s*per second"), ".chart-requests")
        tab.sees(re.compile(r"\d m?s\s*p99"), ".chart-p99_ms")
        tab.click("Show as a table")
        tab.sees("Requests, per second", "table")
        act(tab, "Stop load", "trimaran bench put")
    with step("the ring and its table have every shard, and a node or a shard can be chosen"):
        tab.role("link", "Cluster").click()
        expect(tab.page.locator(".ring text.leader")).to_have_count(6)
        expect(tab.page.locator(".ring text.follower")).to_have_count(12)
        expect(tab.role("table", "Shards").locator(".replica.leader")).to_have_count(6)
        tab.page.locator(".tile", has_text="n2").press("Enter")
        tab.sees("Shards of orders on n2")
        width = tab.page.locator(".ring").evaluate("(ring) => ring.getBoundingClientRect().width")
        tab.page.locator(".ring").click(position={"x": width * 0.9, "y": width * 0.5})
        tab.sees("Shard 1", ".ring-centre")
        tab.page.locator(".tile", has_text="n2").click()


def failover(target: Target, tab: Tab) -> None:
    with step("the leader is killed by a button, replaced, announced, and listed with its cause and outage"):
        old = leader(tab)
        act(tab, "Kill the leader", f"trimaran dev kill {old}")
        tab.sees("Down", state(old))
        tab.until("another leader", lambda: leader(tab) != old)
        tab.sees(re.compile(rf"{old}\s+\S+\s+Down"), "table")
        expect(tab.page.locator(".ring text.down")).to_have_count(6)
        expect(tab.page.locator(".ring text.leader")).to_have_count(6)
        expect(tab.role("log", "Announcements")).to_contain_text(f"Failover from {old}")
        tab.go("overview")
        tab.sees("Degraded: cannot tolerate another member failure", "h1")
        tab.sees(re.compile(rf"Critical\s+{old} is down.*Try: start it", re.S))
        tab.go("failovers")
        # On an overloaded machine, a killed process can take longer than the election timeout to close its sockets.
        incident = tab.page.locator("details", has_text=re.compile(rf"{old} to.*(Disconnected|Unresponsive)")).first
        incident.locator("summary").press("Enter")
        tab.wait_for_refreshes(2)
        row = rf"default\s+{old}\s+{leader(tab)}\s+\w.*\d m?s"
        expect(incident).to_contain_text(re.compile(row), use_inner_text=True)
        expect(incident.locator("summary")).to_be_focused()
        act(tab, f"Start {old}", f"trimaran dev start {old}")
        tab.sees("Healthy", ".top")


def other_faults(target: Target, tab: Tab) -> None:
    with step("a paused leader is replaced and reported as unresponsive"):
        old = leader(tab)
        act(tab, f"Pause {old}", f"trimaran dev pause {old}")
        tab.sees("Paused", state(old))
        expect(tab.page.locator("summary", has_text=re.compile(rf"{old} to.*Unresponsive")).first).to_be_visible()
        act(tab, f"Resume {old}", f"trimaran dev resume {old}")
        tab.sees("Healthy", ".top")
    with step("nodes are slowed, cut off and healed"):
        act(tab, "Slow n2", "trimaran dev slow n2 200ms")
        tab.sees("+200 ms", state("n2"))
        act(tab, "Cut off n3", "trimaran dev partition n3")
        tab.sees("Cut off", state("n3"))
        tab.sees("Degraded", ".top")
        tab.sees("Cut off: n3")
        act(tab, "Heal network", "trimaran dev heal")
        tab.sees_no("Cut off", state("n3"))
        tab.sees("Healthy", ".top")


def two_cuts(target: Target, tab: Tab) -> None:
    with step("a second partition adds to the first"):
        act(tab, "Cut off n3", "trimaran dev partition n3")
        tab.sees("Cut off", state("n3"))
        tab.click("Cut off n2")
        tab.sees("Cut off: n1, n2, n3")
        tab.sees("Unknown", ".health")
        act(tab, "Heal network", "trimaran dev heal")
        tab.sees("Healthy", ".top")


def dead_node(target: Target, tab: Tab) -> None:
    with Tab(tab.context.browser, f"http://{target.endpoints[0]}/ui/") as own:
        with step("a node's own page has no fault controls, and without a quorum marks keys as possibly stale"):
            target.cli("put", "a", "1")
            own.go("keys", key="a")
            own.sees("Live", ".detail")
            check(own.page.locator(".lab").count() == 0, "the page of a node has fault controls")
            for name in ("n2", "n3"):
                tab.click(f"Kill {name}")
                tab.sees("Down", state(name))
            # The last member cannot tell two stopped peers from a network partition.
            own.sees("Unknown", ".top")
            own.click("Refresh")
            own.sees("May be stale", ".foot")
        with step("when its node dies, a page keeps its data and shows its age"):
            tab.click("Kill n1")
            own.sees(re.compile(r"The server is not responding\. This data is stale: \d+ s old"), ".staleness")
            own.sees("1", ".value")
            own.role("link", "Cluster").click()
            own.sees("6 shards")
        with step("the dev page survives the loss of all nodes and restarts them, and both pages recover"):
            tab.page.reload()
            tab.sees("No member is running")
            for name in NODES:
                tab.click(f"Start {name}")
                tab.sees_no("Down", state(name))
            for page in (tab, own):
                page.sees("Healthy", ".top")
                page.sees_no("stale")
        with step("an open page keeps the failover history that the nodes have lost"):
            own.go("failovers")
            own.sees("Unresponsive", ".incidents")
