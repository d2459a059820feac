"""Scrapes three members with Prometheus, and checks that all dashboards and rules get data and that our alerts fire.

This covers both our dashboard and rules and those of etcd. The latter are cloned from the etcd repository, or from
`MIXIN_REPOSITORY` if it is set. The members' disks are small file systems in a mount namespace.
"""

import contextlib
import errno
import http.client
import json
import os
import re
import signal
import socket
import sys
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import harness
from consul_checks.servers import call as call_consul
from harness import ROOT, Cluster, Failure, Lab, Member, check, encoded, fetch, free_port, run, step, wait_for
from zookeeper_checks.wire import Names, Session

RULES, DASHBOARD = ROOT / "deploy/prometheus/alerts.yml", ROOT / "deploy/grafana/trimaran.json"
MIXIN_REPOSITORY = os.environ.get("MIXIN_REPOSITORY", "https://github.com/etcd-io/etcd")
ETCD_BRANCH = "release-3.7"

# The etcd rules select jobs whose name contains "etcd".
JOB = "etcd"
VARIABLES = {"$job": JOB, "$cluster": JOB, "$__rate_interval": "5m"}
SELECTOR = re.compile(r"\w+\{[^}]*\}")
THRESHOLD = re.compile(r" (==|<=|<|>) [\d.e+]+$")

EPHEMERAL = 1
# The panels whose every query must show activity once all APIs are in use. The others may show zero.
ACTIVE_PANELS = [
    "Busiest shards",
    "Keys by keyspace",
    "Data size by keyspace",
    "Bytes written by keyspace",
    "Data in the shards that each member leads",
    "Znodes",
    "Sessions and connections",
    "ZooKeeper watches",
    "ZooKeeper packets",
    "ZooKeeper replicas",
    "Consul reads and writes",
    "Blocking queries",
    "DNS responses",
    "Services and checks on the members' agents",
    "Dropped DNS packets",
]

# etcd has two versions of its dashboard. The newer one uses Grafonnet, and this stub is enough to get its queries.
GRAFONNET_PATH = "github.com/grafana/grafonnet/gen/grafonnet-v10.0.0/main.libsonnet"
GRAFONNET = "{ query: { prometheus: { new(source, expr): { expr: expr }, withLegendFormat(text): {} } } }"
MIXIN = """
local mixin = (import 'mixin.libsonnet') + { _config+:: { grafana7x: true } };
local targets = (import 'dashboards/targets.libsonnet')({ datasource: { name: '' } }, mixin._config);
{ rules: mixin.prometheusAlerts, dashboards: [mixin.grafanaDashboards, targets] }
"""


class Prometheus:
    """A Prometheus server that loads our rules and scrapes the members over TLS."""

    def __init__(self, lab: Lab, targets: dict[Member, str], certificate: Path) -> None:
        self.targets, self.address = targets, f"127.0.0.1:{free_port()}"
        job = {"job_name": JOB, "scheme": "https", "tls_config": {"ca_file": str(certificate)}}
        settings = {
            "global": {"scrape_interval": "3s", "evaluation_interval": "3s"},
            "rule_files": [str(RULES)],
            "scrape_configs": [{**job, "static_configs": [{"targets": list(targets.values())}]}],
        }
        (lab.directory / "prometheus.yml").write_text(json.dumps(settings))
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=samples"]
        lab.start("prometheus", [*command, f"--web.listen-address={self.address}"], cwd=lab.directory)

    def get(self, path: str, **parameters: str) -> Any:
        return json.loads(fetch(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]

    def values(self, query: str) -> list[float]:
        """Returns the values of a query, excluding NaN, which a dashboard would show as "no data"."""
        for name, value in VARIABLES.items():
            query = query.replace(name, value)
        samples = [series["value"][1] for series in self.get("query", query=query)["result"]]
        return [float(sample) for sample in samples if sample != "NaN"]

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]

    def wait_for_data(self, queries: list[str], work: Callable[[], None]) -> None:
        def all_have_data() -> bool:
            work()
            empty = [query for query in queries if not self.values(query)]
            check(not empty, "no data for:\n" + "\n".join(empty))
            return True

        check(queries, "there are no queries")
        wait_for("data", all_have_data)

    def alerts(self, name: str, state: str = "firing") -> set[str]:
        """Returns the instances for which an alert is in the given state, or the job name for a cluster-wide alert."""
        labels = [alert["labels"] for alert in self.get("alerts")["alerts"] if alert["state"] == state]
        return {it.get("instance", it["job"]) for it in labels if it["alertname"] == name}

    def wait_for_alert(self, name: str, *members: Member) -> None:
        """Waits until the alert fires for exactly the given members, or for the cluster if none are given."""
        expected = {self.targets[member] for member in members} or {JOB}
        wait_for(f"{name} for {expected}", lambda: self.alerts(name) == expected)

    def wait_for_resolution(self, *names: str) -> None:
        wait_for(f"{names} to resolve", lambda: not any(self.alerts(it) | self.alerts(it, "pending") for it in names))


def expressions(document: Any) -> list[str]:
    """Returns the queries in a dashboard or rule file."""
    if isinstance(document, dict):
        return [document["expr"]] if "expr" in document else expressions(list(document.values()))
    return [query for part in document for query in expressions(part)] if isinstance(document, list) else []


def etcd_mixin(lab: Lab) -> Any:
    """Returns the etcd rules and dashboards, or `None` if the etcd repository is unreachable."""
    source, library = lab.installed / ETCD_BRANCH, lab.directory / "jsonnet"
    try:
        if not source.exists():
            run("git", "clone", "--depth=1", f"--branch={ETCD_BRANCH}", MIXIN_REPOSITORY, source)
    except Failure as failure:
        if "MIXIN_REPOSITORY" in os.environ:
            raise
        print(f"SKIPPED etcd's dashboard and rules; set MIXIN_REPOSITORY to a clone of etcd: {failure}")
        return None
    (library / GRAFONNET_PATH).parent.mkdir(parents=True)
    (library / GRAFONNET_PATH).write_text(GRAFONNET)
    return json.loads(run("jsonnet", "-J", library, "-J", source / "contrib/mixin", "-e", MIXIN))


@contextlib.contextmanager
def small_disk(directory: Path) -> Iterator[None]:
    directory.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=64m,mode=700", "tmpfs", directory)
    try:
        yield
    finally:
        run("umount", "--lazy", directory)


class OtherApis:
    """Enables the ZooKeeper, Consul and DNS listeners on every member, and uses those of the first member."""

    def __init__(self, cluster: Cluster) -> None:
        self.member = cluster.members[0]
        ports = [(free_port(), free_port(), free_port()) for _ in cluster.members]
        for member, (zookeeper, consul, dns) in zip(cluster.members, ports, strict=True):
            member.flags += [
                # Enabling the ZooKeeper API would otherwise close the etcd API to unauthenticated clients.
                "--open",
                f"--listen-zookeeper-urls=tcp://127.0.0.1:{zookeeper}",
                f"--listen-consul-urls=http://127.0.0.1:{consul}",
                f"--listen-dns-urls=dns://127.0.0.1:{dns}",
            ]
        self.zookeeper_port, consul, self.dns_port = ports[0]
        self.consul = f"127.0.0.1:{consul}"

    def open(self) -> None:
        """Creates a sharded keyspace, an ephemeral znode, a service with a check, and a blocking query."""
        trimaran(self.member, "keyspace", "create", "orders", "--shards=4")
        self.session = Session(self.zookeeper_port, Names())
        created = self.session.call("create", "/worker", "alive", [(31, "world", "anyone")], EPHEMERAL)
        check(not created["error"], f"failed to create a znode: {created}")
        service = {"Name": "web", "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}
        call_consul(self.consul, "PUT", "agent/service/register", service)
        wait_for("a Consul write", lambda: call_consul(self.consul, "PUT", "kv/idle", "value"))
        index = call_consul(self.consul, "GET", "kv/idle")[0]["ModifyIndex"]
        self.blocking_query = http.client.HTTPConnection(self.consul)
        self.blocking_query.request("GET", f"/v1/kv/idle?index={index}&wait=10m")

    def work(self) -> None:
        trimaran(self.member, "--keyspace=orders", "put", "key", "value")
        self.session.call("getData", "/worker", True)
        call_consul(self.consul, "PUT", "kv/key", "value")
        call_consul(self.consul, "GET", "kv/key")
        run("dig", "@127.0.0.1", "-p", str(self.dns_port), "web.service.consul")
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.sendto(b"malformed", ("127.0.0.1", self.dns_port))

    def close(self) -> None:
        self.session.call("close")
        self.blocking_query.close()


def start(lab: Lab, cluster: Cluster) -> Prometheus:
    certificate, key = lab.directory / "member.crt", lab.directory / "member.key"
    request = "req -x509 -newkey rsa:2048 -nodes -days 30 -subj /CN=member -addext subjectAltName=IP:127.0.0.1"
    run("openssl", *request.split(), "-out", certificate, "-keyout", key)
    targets = {member: f"127.0.0.1:{free_port()}" for member in cluster.members}
    for member, target in targets.items():
        member.flags += [f"--listen-metrics-urls=https://{target}", f"--cert-file={certificate}", f"--key-file={key}"]
        # The CA expiry metric is only exported if there is a listener that verifies client certificates.
        verifying = f"--listen-keyspace-urls=unused=https://127.0.0.1:{free_port()}"
        member.flags += [verifying, f"--trusted-ca-file={certificate}"]
    cluster.start()
    prometheus = Prometheus(lab, targets, certificate)
    wait_for("three targets", lambda: prometheus.values("up") == [1, 1, 1])
    return prometheus


def etcdctl(member: Member, *arguments: str | Path) -> list[str | Path]:
    return [member.lab.bin / "etcdctl", f"--endpoints={member.url}", *arguments]


def trimaran(member: Member, *arguments: str | Path) -> None:
    run(member.lab.trimaran, f"--endpoints={member.url}", *arguments)


def write(member: Member) -> None:
    """Writes a value large enough to trigger a new segment and a checkpoint every few calls."""
    member.call("kv/put", key=encoded("large"), value=encoded("x" * 100_000))


def work(cluster: Cluster) -> None:
    for member in cluster.members:
        run(*etcdctl(member, "put", "key", "value"))
        run(*etcdctl(member, "get", "key"))


def check_our_queries(cluster: Cluster, apis: OtherApis, prometheus: Prometheus) -> None:
    def use_all_apis() -> None:
        work(cluster)
        apis.work()

    panels = json.loads(DASHBOARD.read_text())["panels"]
    apis.open()
    with step("every query of our dashboard gives data"):
        trimaran(cluster.members[0], "snapshot", "save", cluster.lab.directory / "backup.snap")
        prometheus.wait_for_data(expressions(panels), use_all_apis)
    with step("the shard, ZooKeeper and Consul panels show the clients' activity"):
        by_title = {panel["title"]: panel for panel in panels}
        queries = expressions([by_title[title] for title in ACTIVE_PANELS])
        prometheus.wait_for_data([f"({query}) > 0" for query in queries], use_all_apis)
    apis.close()
    with step("every rule of ours has an action, a guide, and data to compare with its threshold"):
        rules = prometheus.rules()
        # Two of the rules only apply to keyspaces other than `default`.
        trimaran(cluster.members[0], "keyspace", "create", "other", f"--quota={1 << 20}")
        for rule in rules:
            notes = rule["annotations"]
            check(notes["action"] and (ROOT / notes["guide"]).is_file(), f"{rule['name']} has {notes}")
            check(THRESHOLD.search(rule["query"]), f"{rule['name']} does not end in a threshold")
        prometheus.wait_for_data([THRESHOLD.sub("", rule["query"]) for rule in rules], lambda: work(cluster))
    with step("no alert fires for a healthy cluster"):
        prometheus.wait_for_resolution(*(rule["name"] for rule in rules if not rule["name"].endswith("Slow")))


def check_etcd_queries(cluster: Cluster, prometheus: Prometheus, mixin: Any) -> None:
    def work_with_checkpoints() -> None:
        work(cluster)
        write(cluster.members[0])

    queries, rules = expressions(mixin["dashboards"]), expressions(mixin["rules"])
    with step(f"all {len(queries)} queries of etcd's two dashboards give data"):
        prometheus.wait_for_data(queries, work_with_checkpoints)
    with step(f"all {len(rules)} rules of etcd can be evaluated, and every series that they select exists"):
        for rule in rules:
            prometheus.values(rule)
            prometheus.wait_for_data(SELECTOR.findall(rule), lambda: None)


def check_streams(member: Member, prometheus: Prometheus) -> None:
    started, handled = (f'sum(grpc_server_{it}_total{{grpc_type="bidi_stream"}})' for it in ("started", "handled"))
    client = member.lab.start("watch", etcdctl(member, "watch", "key"))
    wait_for("an open stream", lambda: prometheus.values(f"{started} - {handled}") == [1])
    client.kill()
    wait_for("no open stream", lambda: prometheus.values(f"{started} - {handled}") == [0])


def check_slow_request(cluster: Cluster) -> None:
    def blames_quorum() -> bool:
        lines = [json.loads(line) for line in log.read_text().splitlines()[seen:] if '"slow request"' in line]
        return any(line["kind"] == "Put" and line["quorum_ms"] > line["took_ms"] / 2 for line in lines)

    leader = cluster.leader()
    log = cluster.lab.logs / f"{leader.name}.log"
    seen = len(log.read_text().splitlines())
    followers = [member.process.child for member in cluster.members if member.process and member is not leader]
    for follower in followers:
        follower.send_signal(signal.SIGSTOP)
    with contextlib.suppress(Failure):
        write(leader)
    for follower in followers:
        follower.send_signal(signal.SIGCONT)
    wait_for("a slow request in the log", blames_quorum)
    cluster.start()


def lose_leader(cluster: Cluster, prometheus: Prometheus) -> None:
    with step("leader killed: TrimaranMemberDown fires, and the others have a leader"):
        prometheus.wait_for_alert("TrimaranMemberDown", cluster.kill_leader())
        prometheus.wait_for_resolution("TrimaranNoLeader", "TrimaranMajorityDown")
    with step("next leader killed: TrimaranNoLeader and TrimaranMajorityDown fire"):
        cluster.kill_leader()
        prometheus.wait_for_alert("TrimaranNoLeader", *cluster.running())
        prometheus.wait_for_alert("TrimaranMajorityDown")
    with step("both restarted: the alerts end"):
        cluster.start()
        prometheus.wait_for_resolution("TrimaranMemberDown", "TrimaranNoLeader", "TrimaranMajorityDown")


def fill_disk(member: Member, writes_to: Member) -> None:
    """Keeps using up all free space, including any that the member frees, and writes until the member runs out."""

    def is_full() -> bool:
        try:
            with (member.data / ".filler").open("ab", buffering=0) as filler:
                while True:
                    filler.write(bytes(1 << 20))
        except OSError as error:
            check(error.errno == errno.ENOSPC, str(error))
        with contextlib.suppress(Failure):
            write(writes_to)
        return "\ntrimaran_disk_full 1\n" in fetch(f"{member.url}/metrics")

    wait_for(f"{member.name} to need space", is_full)


def fill_disks(cluster: Cluster, prometheus: Prometheus) -> None:
    first, second, third = cluster.members
    with step("one disk full: TrimaranDiskFull fires, and writes still succeed"):
        fill_disk(first, writes_to=third)
        prometheus.wait_for_alert("TrimaranDiskFull", first)
        almost = prometheus.alerts("TrimaranDiskAlmostFull", "pending") | prometheus.alerts("TrimaranDiskAlmostFull")
        check(almost == {prometheus.targets[first]}, f"TrimaranDiskAlmostFull is active for {almost}")
        check(not prometheus.alerts("TrimaranWritesRefused"), "TrimaranWritesRefused fires")
        write(third)
    with step("two disks full: TrimaranWritesRefused fires"):
        fill_disk(second, writes_to=third)
        prometheus.wait_for_alert("TrimaranDiskFull", first, second)
        prometheus.wait_for_alert("TrimaranWritesRefused")
    with step("space freed: the alerts end, and writes succeed"):
        for member in (first, second):
            (member.data / ".filler").unlink()
        prometheus.wait_for_resolution("TrimaranDiskFull", "TrimaranDiskAlmostFull", "TrimaranWritesRefused")
        work(cluster)


def test(lab: Lab) -> None:
    packages = {"prometheus": "promtool", "bind9-dnsutils": "dig"}
    harness.apt_install(packages | {name: name for name in ("git", "jsonnet", "openssl")})
    mixin = etcd_mixin(lab)
    with step("promtool accepts our rules"):
        run("promtool", "check", "rules", "--lint-fatal", RULES)
    cluster = Cluster(lab, f"--segment-bytes={1 << 20}", f"--checkpoint-bytes={1 << 20}")
    apis = OtherApis(cluster)
    with contextlib.ExitStack() as disks:
        for member in cluster.members:
            disks.enter_context(small_disk(member.data))
        with step("Prometheus scrapes three members"):
            prometheus = start(lab, cluster)
        check_our_queries(cluster, apis, prometheus)
        if mixin:
            check_etcd_queries(cluster, prometheus, mixin)
        with step("a stream whose client was killed counts as handled"):
            check_streams(cluster.members[0], prometheus)
        with step("followers paused: the leader logs a slow write that waited for the quorum"):
            check_slow_request(cluster)
        lose_leader(cluster, prometheus)
        fill_disks(cluster, prometheus)


if __name__ == "__main__":
    if "IN_MOUNT_NAMESPACE" not in os.environ:
        user = ["--user", "--map-root-user"] if os.getuid() else []
        command = ["unshare", "--mount", *user, sys.executable, "-B", *sys.argv]
        os.execvpe("unshare", command, {**os.environ, "IN_MOUNT_NAMESPACE": "1"})
    harness.main("prometheus", test)
