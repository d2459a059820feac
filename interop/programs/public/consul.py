"""The datacenters from Consul's demo Compose file and Nomad's Terraform example."""

import json
import signal

from harness import check, fetch, step

from .datacenter import call, install, resolve, roll
from .hosts import Host, Mistake, Network, soon, start_all

# The entry point of the Consul image adds these flags before those from the Compose file.
ENTRY_POINT = "consul agent -data-dir=/consul/data -config-dir=/consul/config"
JOIN = "-retry-join consul-server-bootstrap"
DEMO = {
    "consul-server-1": f"-server {JOIN}",
    "consul-server-2": f"-server {JOIN}",
    "consul-server-bootstrap": "-server -bootstrap-expect 3 -ui",
    "consul-agent-1": JOIN,
    "consul-agent-2": JOIN,
    "consul-agent-3": JOIN,
}
NOMAD_FILE = "/etc/consul.d/consul.json"
NOMAD = {
    "data_dir": "/opt/consul/data",
    "bind_addr": "0.0.0.0",
    "client_addr": "0.0.0.0",
    "log_level": "INFO",
    "ui": True,
}
NOMAD_SERVER = {
    "server": True,
    "bootstrap_expect": 3,
    "service": {"name": "consul"},
    "connect": {"enabled": True},
    "ports": {"grpc": 8502},
}


def demo(network: Network) -> None:
    hosts = [Host(network, name) for name in DEMO]
    for host in hosts:
        install(host, "/consul/data")
        host.mkdir("/consul/config")
        host.line = f"{ENTRY_POINT} {DEMO[host.name]} -client 0.0.0.0"
        host.probes.append("consul members")
    bootstrap = hosts[2]
    bootstrap.rejects(
        Mistake("line", "-server ", "", "bootstrap"),
        Mistake("line", "/consul/data", "/usr/data", "/usr/data"),
        Mistake("line", "0.0.0.0", "192.0.2.1", "192.0.2.1"),
    )
    start_all(hosts)
    with step("the published ports respond, and the entry point recognises a subcommand"):
        soon("six nodes", lambda: len(json.loads(fetch(f"http://{bootstrap.address}:8500/v1/catalog/nodes"))) == 6)
        soon("the servers in DNS", lambda: len(resolve(bootstrap, "consul.service.consul")) == 3)
        bootstrap.sh("consul --help members 2>&1 | grep 'consul members'")
    roll(hosts)


def nomad(network: Network) -> None:
    servers = [Host(network, f"server-{index}", user=0) for index in range(3)]
    client = Host(network, "client-0", user=0)
    hosts = [*servers, client]
    for host in hosts:
        install(host, "/opt/consul")
        settings = NOMAD | {"advertise_addr": host.address, "retry_join": [it.address for it in servers]}
        host.write(NOMAD_FILE, json.dumps(settings if host is client else settings | NOMAD_SERVER, indent=2))
        host.env |= {"CONSUL_ALLOW_PRIVILEGED_PORTS": "true"}
        host.line = "consul agent -config-dir=/etc/consul.d -dns-port=53"
        host.validate = "consul validate /etc/consul.d"
    servers[0].rejects(
        # The original example uses these two unsupported settings.
        Mistake(
            NOMAD_FILE, servers[1].address, "provider=aws tag_key=ConsulAutoJoin tag_value=auto-join", "retry_join"
        ),
        Mistake("line", "-dns-port=53", "-dns-port=53 -recursor=169.254.169.254", "recursor"),
        Mistake(NOMAD_FILE, '"name": "consul"', '"name": "web", "prot": 80', "prot"),
        Mistake(NOMAD_FILE, '"name": "consul"', '"name": "web", "port": "x"', "port"),
        Mistake(NOMAD_FILE, '"INFO"', '"LOUD"', "level"),
    )
    start_all(hosts)
    with step("a service that is registered as Nomad does it is found on port 53, also after SIGHUP"):
        client.spawn("nomad", "exec socat tcp-listen:4646,fork,reuseaddr /dev/null")
        check(call(client, "agent/self")["Config"]["Datacenter"] == "dc1", "Nomad would not find the datacenter")
        service = {"ID": "_nomad-client-1", "Name": "nomad-client", "Tags": ["http"], "Port": 4646}
        call(client, "agent/service/register", service | {"Meta": {"external-source": "nomad"}})
        health = {"ID": "_nomad-check-1", "Name": "port", "TCP": "0.0.0.0:4646", "Interval": "1s", "Timeout": "5s"}
        call(client, "agent/check/register", health | {"ServiceID": service["ID"]})
        for host in hosts:
            assert host.process
            host.process.signal(signal.SIGHUP)
        soon("the service", lambda: resolve(servers[0], "http.nomad-client.service.consul", 53) == {client.address})
    roll(hosts)
    with step("DNS still has the service, and the service `consul` has each server once"):
        soon("the service", lambda: resolve(client, "nomad-client.service.consul", 53) == {client.address})
        soon("the servers", lambda: resolve(client, "consul.service.consul", 53) == {it.address for it in servers})
        check(len(call(client, "catalog/service/consul")) == 3, "a server is listed twice")
