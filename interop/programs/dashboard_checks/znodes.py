"""Checks the ZooKeeper view."""

import importlib
import re

from harness import Lab, check, free_port, step
from playwright.sync_api import Browser
from zookeeper_checks import kazoo_client

from . import clusters
from .browser import NARROW, Tab

DETAIL = ".detail"


def test(lab: Lab, chromium: Browser) -> None:
    kazoo_client.install(lab)
    address = f"127.0.0.1:{free_port()}"
    flag = f"--listen-zookeeper-urls=tcp://{address}"
    with clusters.node(lab, "znodes", "--open", flag) as (target, _), Tab(chromium, target.url) as tab:
        with step("the ZooKeeper view appears with the first client"):
            tab.go("zookeeper")
            tab.sees("no ZooKeeper data yet")
            tab.sees_no("ZooKeeper", "nav")
        with kazoo_client.connected(address) as client:
            hidden = [importlib.import_module("kazoo.security").make_digest_acl("kafka", "pw", all=True)]
            client.create("/brokers/1", b'{"host":"<b>one</b>"}', ephemeral=True, makepath=True)
            client.create("/brokers/secret", b"password", acl=hidden)
            for number in range(100):
                client.create(f"/brokers/z{number:02}")
            with step("the tree is paginated, and a znode shows its data and ACL unless the ACL hides them"):
                tab.sees("ZooKeeper", "nav")
                tab.page.get_by_role("link", name="brokers").click()
                tab.click("Next page")
                tab.sees("z99")
                tab.click("Previous page")
                tab.page.get_by_role("link", name="secret").click()
                tab.sees("This znode is protected by an ACL", DETAIL)
                tab.page.get_by_role("link", name="ephemeral").click()
                tab.sees(re.compile(r'"host": "<b>one</b>".*world\s+anyone\s+read, write', re.S), DETAIL)
            with step("an ephemeral znode leads to its session, also on a phone"):
                tab.page.set_viewport_size(NARROW)
                tab.check_width()
                tab.role("link", hex(client.client_id[0])).click()
                tab.sees(re.compile(r"Timeout\s+10 s\s+Ephemeral znodes\s+1\s+/brokers/1"), DETAIL)
                tab.check_width()
        tab.sees("This session has ended", DETAIL)
        with step("status counts the keyspace, and the view of keys does not offer it"):
            check("zookeeper" in target.cli("status"), "status does not name the keyspace")
            tab.go("keys")
            tab.sees("default", "select")
            tab.sees_no("zookeeper", "select")
