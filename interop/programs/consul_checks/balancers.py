"""Tests that Traefik (using the catalog) and HAProxy (using SRV records) balance requests across healthy instances.

Neither load balancer runs its own health checks or retries requests, so only our health checks can take a dead instance
out of rotation.
"""

from harness import check, fetch, free_port, step, wait_for

from .instances import Instance
from .servers import Servers
from .tools import program, start_haproxy

HAPROXY_SETTINGS = """
defaults
  mode http
  retries 0
  timeout connect 10s
  timeout client 30s
  timeout server 30s
resolvers local
  nameserver agent {dns}
  accepted_payload_size 8192
  hold valid 1s
listen store
  bind {address}
  balance roundrobin
  server-template store 6 _store._tcp.service.consul resolvers local resolve-opts allow-dup-ip init-addr none
"""


def wait_for_routes(address: str, *instances: Instance) -> None:
    """Waits until 20 consecutive requests succeed and are served by exactly the given instances."""
    expected = {instance.name for instance in instances}

    def are_routed() -> bool:
        served = {fetch(f"http://{address}/") for _ in range(20)}
        check(served == expected, f"served by {served}")
        return True

    wait_for(f"requests to be served by {sorted(expected)}", are_routed)


def scenario(servers: Servers, balancer: str, address: str, service: str, **fields: object) -> None:
    with step(f"{balancer} spreads requests over three instances"):
        first, second, third = (Instance(servers, service, number, **fields) for number in (1, 2, 3))
        wait_for_routes(address, first, second, third)
    with step(f"leader and an instance killed: {balancer} routes around the instance"), servers.leader_killed():
        first.process.kill()
        wait_for_routes(address, second, third)
    with step(f"next leader killed: {balancer} uses the restarted instance and a new one"), servers.leader_killed():
        first.start()
        fourth = Instance(servers, service, 4, **fields)
        second.deregister()
        wait_for_routes(address, first, third, fourth)


def test_traefik(servers: Servers) -> None:
    address = f"127.0.0.1:{free_port()}"
    # The polling interval is far longer than the test, so every update must come from a blocking query.
    provider = [f"endpoint.address={servers.address}", "exposedByDefault=false", "watch=true", "refreshInterval=1h"]
    flags = ["--global.checkNewVersion=false", "--log.level=INFO", f"--entryPoints.web.address={address}"]
    flags += [f"--providers.consulCatalog.{setting}" for setting in provider]
    tags = ["traefik.enable=true", "traefik.http.routers.web.rule=PathPrefix(`/`)"]
    servers.lab.start("traefik", [program(servers.lab, "traefik"), *flags])
    scenario(servers, "Traefik", address, "web", Tags=tags)


def test_haproxy(servers: Servers) -> None:
    address = f"127.0.0.1:{free_port()}"
    start_haproxy(servers.lab, "haproxy", HAPROXY_SETTINGS.format(dns=servers.dns, address=address))
    scenario(servers, "HAProxy", address, "store")
