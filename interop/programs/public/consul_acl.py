"""Follows the Consul tutorial for securing a running datacenter with ACLs, using the real `consul` command."""

import json
import sys

from consul_checks import machines
from consul_checks.acl import DENIED, field
from consul_checks.tools import Consul
from harness import check, step

from .datacenter import call, install, resolve, roll
from .hosts import INSECURE_OPT_IN, NO_OPT_IN, Host, Mistake, Network, soon, start_all

ACL_FILE = "/etc/consul.d/agent.hcl"
ACL = 'acl = {\n  enabled = true\n  default_policy = "deny"\n  enable_token_persistence = true\n}'
SERVICE_FILE = "/etc/consul.d/dashboard.json"
HEALTH = {"id": "dashboard-check", "http": "http://localhost:9002/", "method": "GET", "interval": "1s", "timeout": "1s"}
SERVICE = {"name": "dashboard", "port": 9002, "check": HEALTH}


def command(host: Host, token: str = "") -> Consul:
    return Consul(host.lab, "127.0.0.1:8500", machines.enter(host.number), token)


def new_token(root: Consul, name: str, rules: str) -> str:
    root(f"acl policy create -name {name} -rules", rules)
    return field(root(f"acl token create -description {name} -policy-name {name}"), "SecretID")


def start_without_acls(servers: list[Host], client: Host) -> None:
    for host in [*servers, client]:
        install(host, "/opt/consul")
        settings = (
            f'datacenter = "dc1"\ndata_dir = "/opt/consul"\nretry_join = {json.dumps([it.name for it in servers])}'
        )
        host.write("/etc/consul.d/consul.hcl", f'{settings}\nclient_addr = "0.0.0.0"\nencrypt = "{"A" * 43}="')
        host.line = "consul agent -config-dir=/etc/consul.d/"
        host.validate = "consul validate /etc/consul.d/"
    for host in servers:
        host.env |= INSECURE_OPT_IN
        host.write("/etc/consul.d/server.hcl", "server = true\nbootstrap_expect = 3")
    client.write(SERVICE_FILE, json.dumps({"service": SERVICE}))
    web_server = [*machines.enter(client.number), sys.executable, "-m", "http.server", "9002"]
    client.lab.start("dashboard", web_server, cwd=client.path("/tmp"))
    client.rejects(
        Mistake(SERVICE_FILE, '"port"', '"prot"', "prot"),
        Mistake(SERVICE_FILE, '"interval": "1s", ', "", "interval"),
        Mistake(SERVICE_FILE, '"timeout": "1s"', '"timeout": "soon"', "timeout"),
    )
    servers[0].write(ACL_FILE, ACL)
    servers[0].rejects(
        NO_OPT_IN,
        Mistake(ACL_FILE, '"deny"', '"denied"', "default_policy"),
        Mistake(ACL_FILE, "enabled", "enable", "enable"),
    )
    servers[0].path(ACL_FILE).unlink()
    start_all([*servers, client])


def tutorial(network: Network) -> None:
    servers = [Host(network, f"consul-server-{name}") for name in ("one", "two", "three")]
    client = Host(network, "consul-client")
    hosts = [*servers, client]
    start_without_acls(servers, client)
    with step("a rolling restart enables ACLs, which can be bootstrapped once"):
        call(client, "kv/redis/port", 6379)
        for host in hosts:
            host.write(ACL_FILE, ACL)
            host.restart()
        secret = field(command(servers[0])("acl bootstrap"), "SecretID")
        command(servers[1]).fails("acl bootstrap", "no longer allowed")
    with step("the agents, the service and DNS get their tokens"):
        root = command(servers[0], secret)
        for host in hosts:
            token = new_token(root, host.name, f'node "{host.name}" {{ policy = "write" }}')
            command(host, secret)("acl set-agent-token agent", token)
        token = new_token(root, "dashboard", 'service "dashboard" { policy = "write" }')
        client.write(SERVICE_FILE, json.dumps({"service": SERVICE | {"token": token}}))
        client.sh(f"CONSUL_HTTP_TOKEN={secret} consul reload")
        rules = "\n".join(f'{kind}_prefix "" {{ policy = "read" }}' for kind in ("node", "service", "query"))
        token = new_token(root, "dns", rules)
        command(servers[0], secret)("acl set-agent-token default", token)
        # Older versions of the tutorial use this endpoint name.
        call(client, "agent/token/acl_token", {"Token": token}, secret)
        reader = command(client, new_token(root, "redis", 'key_prefix "redis/" { policy = "read" }'))
    roll(hosts, secret)
    with step("the tokens persist and only allow what their policies grant, and `encrypt` causes a warning"):
        for host in (servers[0], client):
            soon("the service in DNS", lambda host=host: resolve(host, "dashboard.service.consul") == {client.address})
        check(not resolve(servers[1], "dashboard.service.consul"), "DNS resolves the service without a token")
        reader.prints("kv get -recurse redis/", "redis/port:6379")
        reader.fails("kv put redis/port 1", DENIED)
        for host in hosts:
            command(host).fails("kv put anonymous 1", DENIED)
            host.warns_of("encrypt")
