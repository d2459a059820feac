"""Checks the locks and leases view."""

import re
from concurrent.futures import ThreadPoolExecutor

from harness import Lab, check, encoded, step, wait_for
from playwright.sync_api import Browser

from . import clusters
from .browser import Tab

LOCK = ".lock[aria-label=backup]"


def test(lab: Lab, chromium: Browser) -> None:
    with clusters.node(lab, "locks") as (target, member), Tab(chromium, target.url) as tab:
        with step("a lock shows its holder, its fencing token, its time and its waiters in order"):
            tab.go("locks")
            tab.sees("No locks found")
            holder = target.background("lock", "backup", "--", "sh", "-c", "echo fence=$TRIMARAN_FENCE; sleep 600")
            fence = wait_for("the lock", lambda: re.search(r"fence=(\d+)", holder.output()))[1]
            for length in (2, 3):
                target.background("lock", "backup")
                wait_for("a waiter", lambda length=length: len(target.keys("backup/")) == length)
            queue = [key.removeprefix("backup/") for key in target.keys("backup/", "--sort-by", "CREATE")]
            tab.sees(re.compile(r"Holder\s+{}.*Waiter 1\s+{}.*Waiter 2\s+{}".format(*queue), re.S), LOCK)
            tab.sees(re.compile(rf"Fencing token\s+{fence}\s+Time left\s+\d+ s\s+of 10 s"), LOCK)
            check(target.shell(tab.copy_command(LOCK)).split()[0].endswith(queue[0]), "the command differs")
        with step("an election shows the value of its leader"):
            target.background("ctl", "elect", "scheduler", "host-1")
            tab.sees(re.compile(r"Election\s+Leader\s+host-1"))
        with step("a revocation shows the keys first, and the next waiter gets the lock"):
            tab.click(f"Revoke {queue[0]:0>16}")
            tab.sees(f"backup/{queue[0]}", "dialog")
            line = tab.copy_command("dialog")
            tab.click("Revoke")
            tab.sees(re.compile(rf"Holder\s+{queue[1]}"), LOCK)
            target.shell(line.replace(queue[0].zfill(16), queue[1]))
            tab.sees(re.compile(rf"Holder\s+{queue[2]}"), LOCK)
        with step("only one page of leases is loaded, and a search finds a lock on a later page"):
            with ThreadPoolExecutor(16) as pool:
                list(pool.map(lambda number: member.call("lease/grant", ID=number, TTL=600), range(1, 1101)))
            member.call("kv/put", key=encoded("owned"), lease=21)
            tab.page.reload()
            tab.sees("There are 1,102 leases")
            before = len(tab.calls)
            tab.click("Next page")
            tab.sees("owned")
            calls = tab.calls[before:]
            check(calls.count("v3/lease/timetolive") <= 40 and "v3/lease/leases" not in calls, f"it called {calls}")
            tab.role("searchbox", "Search by key prefix").fill("backup")
            tab.page.keyboard.press("Enter")
            tab.sees(re.compile(rf"Holder\s+{queue[2]}"), LOCK)
