"""Tests that Prometheus discovers its targets in the catalog and tracks changes while the leader is killed."""

import json
import re

from harness import check, fetch, free_port, step, wait_for

from .instances import Instance
from .servers import HOST, Servers
from .tools import program

LABELS = {"service_id": "id", "service_metadata_zone": "zone", "node": "node", "dc": "dc"}


def start(servers: Servers) -> str:
    """Starts Prometheus and returns its URL."""
    lab, address = servers.lab, f"127.0.0.1:{free_port()}"
    job = {
        "job_name": "discovered",
        "consul_sd_configs": [{"server": servers.address, "tags": ["metrics"], "refresh_interval": "1s"}],
        "relabel_configs": [{"source_labels": [f"__meta_consul_{it}"], "target_label": LABELS[it]} for it in LABELS],
    }
    settings = {"global": {"scrape_interval": "1s"}, "scrape_configs": [job]}
    (lab.directory / "prometheus.yml").write_text(json.dumps(settings))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=samples", f"--web.listen-address={address}"]
    lab.start("prometheus", [program(lab, "prometheus"), *flags], cwd=lab.directory)
    return f"http://{address}"


def wait_for_targets(url: str, *instances: Instance) -> None:
    def are_scraped() -> bool:
        targets = json.loads(fetch(f"{url}/api/v1/targets"))["data"]["activeTargets"]
        found = {(it["health"], *map(it["labels"].get, ("instance", *LABELS.values()))) for it in targets}
        expected = {("up", f"127.0.0.1:{it.port}", it.name, "a", HOST, "dc1") for it in instances}
        check(found == expected, f"the targets are {found}")
        return True

    wait_for(f"the targets {[it.name for it in instances]}", are_scraped)


def test(servers: Servers) -> None:
    settings = {"Tags": ["metrics"], "Meta": {"zone": "a"}}
    with step("Prometheus finds and scrapes the instances with a tag, and has their labels"):
        first, second = (Instance(servers, "shop", number, **settings) for number in (1, 2))
        Instance(servers, "shop", 3)
        url = start(servers)
        wait_for_targets(url, first, second)
    with step("leader killed: Prometheus sees a new service and a deregistration, without any failed requests"):
        with servers.leader_killed():
            third = Instance(servers, "billing", 1, **settings)
            first.deregister()
            wait_for_targets(url, second, third)
        failures = re.findall(r"(?m)^prometheus_sd_consul_rpc_failures_total (.*)", fetch(f"{url}/metrics"))
        check(failures == ["0"], f"Prometheus counts {failures} failed requests")
