"""The servers and one client from the Consul Helm chart, with `global.tls.enabled`."""

import json
import shlex

from consul_checks.tools import program
from harness import check, run, step

from .consul import ENTRY_POINT
from .datacenter import call, install, resolve, roll
from .hosts import Host, Mistake, Network, soon, start_all

SERVICE = "consul-server.consul.svc"
CA = "/consul/tls/ca/tls.crt"
TLS_FILE = "/consul/config/tls-config.json"
EXTRA_FILE = "/consul/extra-config/extra-from-values.json"
SERVER = {
    "server": True,
    "bootstrap_expect": 3,
    "retry_join": [f"{SERVICE}:8301"],
    "datacenter": "dc1",
    "domain": "consul",
    "data_dir": "/consul/data",
    "bind_addr": "0.0.0.0",
    "client_addr": "0.0.0.0",
    "ports": {"serf_lan": 8301, "grpc": -1, "grpc_tls": 8502},
    "recursors": [],
    "connect": {"enabled": True},
    "limits": {"request_limits": {"mode": "disabled", "read_rate": -1, "write_rate": -1}},
    "enable_debug": False,
    "leave_on_terminate": True,
    "autopilot": {"min_quorum": 2, "disable_upgrade_migration": True},
    "ui_config": {"enabled": True},
}
SERVER_TLS = {
    "ports": {"http": -1, "https": 8501},
    "tls": {
        "defaults": {
            "ca_file": CA,
            "cert_file": "/consul/tls/server/tls.crt",
            "key_file": "/consul/tls/server/tls.key",
            "verify_outgoing": True,
        },
        "internal_rpc": {"verify_incoming": True, "verify_server_hostname": True},
        "grpc": {"verify_incoming": False},
    },
}
CLIENT = {"check_update_interval": "0s", "use_streaming_backend": False}
CLIENT_HCL = [
    "leave_on_terminate = true",
    *(f"ports {{ {it} }}" for it in ("http = -1", "https = 8501", "grpc = 8502")),
    *(f"tls {{ internal_rpc {{ verify_{it} = true }}}}" for it in ("incoming", "server_hostname")),
    "tls { defaults { verify_outgoing = true }}",
    f'tls {{ defaults {{ ca_file = "{CA}" }}}}',
    'tls { defaults { cert_file = "/consul/tls/client/tls.crt" }}',
    'tls { defaults { key_file = "/consul/tls/client/tls.key" }}',
]


def prepare(host: Host, role: str) -> None:
    install(host, "/consul/data")
    host.copy(host.lab.directory / "consul-agent-ca.pem", CA)
    host.copy(host.lab.directory / f"dc1-{role}-consul-0.pem", f"/consul/tls/{role}/tls.crt")
    host.copy(host.lab.directory / f"dc1-{role}-consul-0-key.pem", f"/consul/tls/{role}/tls.key")
    host.write("/consul/config/central-config.json", '{"enable_central_service_config": true}')
    host.write(EXTRA_FILE, "{}")
    host.env |= {"CONSUL_HTTP_ADDR": "https://localhost:8501", "CONSUL_CACERT": CA}
    host.line = f"{ENTRY_POINT} -advertise=$(hostname -i) -config-dir=/consul/config -config-file={EXTRA_FILE}"


def chart(network: Network) -> None:
    for words in ("ca create", f"cert create -server -additional-dnsname=*.{SERVICE}", "cert create -client"):
        run(program(network.lab, "consul"), "tls", *words.split(), cwd=network.lab.directory)
    servers = [Host(network, f"consul-server-{index}", SERVICE) for index in range(3)]
    for host in servers:
        prepare(host, "server")
        host.write("/consul/config/server.json", json.dumps(SERVER))
        host.write(TLS_FILE, json.dumps(SERVER_TLS))
        host.validate = f"consul validate /consul/config {EXTRA_FILE}"
    client = Host(network, "worker", "consul-client.consul.svc")
    prepare(client, "client")
    client.write("/consul/config/config.json", json.dumps(CLIENT))
    flags = [f"-hcl={it}" for it in CLIENT_HCL] + [f"-retry-join={it.names[1]}:8301" for it in servers]
    client.line += " -node=worker -node-meta=pod-name:consul-client-x -bind=0.0.0.0 -client=0.0.0.0 -datacenter=dc1"
    client.line += f" -domain=consul -data-dir=/consul/data {shlex.join(flags)}"

    servers[0].copy(client.path("/consul/tls/client/tls.key"), "/consul/tls/other.key")
    servers[0].rejects(
        Mistake(TLS_FILE, "server/tls.crt", "absent.crt", "absent.crt"),
        Mistake(TLS_FILE, "server/tls.key", "other.key", "other.key"),
        Mistake(TLS_FILE, "8501", "8300", "8300"),
        Mistake(EXTRA_FILE, "{}", '{"retry_join_wan": ["192.0.2.1"]}', "retry_join_wan"),
    )
    client.rejects(
        Mistake("line", "leave_on_terminate = true", "auto_encrypt = {tls = true}", "auto_encrypt"),
        Mistake("line", "ca/tls.crt", "absent.crt", "absent.crt"),
    )
    hosts = [*servers, client]
    start_all(hosts)
    roll(hosts)
    with step("only the ports between agents need a certificate, HTTP is off, and DNS has the new addresses"):
        for port in (8300, 8301):
            client.fails(f"openssl s_client -quiet -connect {servers[0].address}:{port}", "certificate required")
        client.sh(f"curl -sSf --cacert {CA} https://{servers[0].names[1]}:8501/v1/kv/kept/before")
        for host in hosts:
            host.fails("nc -vz 127.0.0.1 8500", "refused")
        check(
            call(client, "catalog/node/worker")["Node"]["Meta"]["pod-name"] == "consul-client-x", "-node-meta is lost"
        )
        soon("the servers", lambda: resolve(client, "consul.service.consul") == {it.address for it in servers})
