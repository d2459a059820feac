"""Tests managing policies, roles and tokens with the `consul` command, and using those tokens on an agent."""

import re

from harness import check, step, wait_for

from .machines import Host
from .servers import Servers
from .tools import Consul

DENIED = "Permission denied"
POLICIES = {
    "app": 'key_prefix "app/" { policy = "write" }',
    "jobs": 'key_prefix "jobs/" { policy = "write" }',
    "node": 'node "host1" { policy = "write" }',
    "dns": 'node_prefix "" { policy = "read" }\nservice_prefix "" { policy = "read" }',
}


def field(output: str, name: str) -> str:
    [value] = re.findall(rf"(?m)^{name}: +(\S+)$", output)
    return str(value)


def roles(servers: Servers, root: Consul) -> None:
    role = field(root("acl role create -name=developer -policy-name=app"), "ID")
    token = root("acl token create -description=first -role-name=developer")
    user = root.with_token(field(token, "SecretID"))
    user("kv put app/a 1")
    user.fails("kv put jobs/a 1", DENIED)
    user.fails("acl role create -name=mine -policy-name=jobs", DENIED)
    with servers.leader_killed():
        root(f"acl role update -id={role} -policy-name=jobs")
        root.prints("acl role read -name=developer", r"(?s)^(?=.* - app\b)(?=.* - jobs\b)")
        root.prints("acl role list", "developer")
        user.prints("acl token read -self", f"{role} - developer")
        user("kv put jobs/a 1")
        clone = root(f"acl token clone -id={field(token, 'AccessorID')} -description=second")
        root(f"acl token delete -id={field(token, 'AccessorID')}")
        user.fails("kv put app/a 2", "ACL not found")
        user = root.with_token(field(clone, "SecretID"))
        user("kv put app/a 2")
        root("acl role delete -name=developer")
        user.fails("kv put app/a 3", DENIED)


def agent_tokens(host: Host, root: Consul) -> None:
    secret = lambda words: field(root(f"acl token create {words}"), "SecretID")
    root(f"acl set-agent-token agent {secret('-policy-name=node')}")
    root("acl role create -name=web -service-identity=web")
    web = root.with_token(secret("-role-name=web"))
    host.consul.fails("services register -name=web", DENIED)
    web.fails("services register -name=mail", DENIED)
    web.fails("reload", DENIED)
    web("services register -name=web")
    wait_for("the service", lambda: "web" in root("catalog services").split())
    check(not host.resolve("web.service.consul"), "DNS shows a service without a token")
    root(f"acl set-agent-token default {secret('-policy-name=dns')}")
    wait_for("the service in DNS", lambda: host.resolve("web.service.consul") == [host.address])
    web("services deregister -id=web")
    wait_for("the service to be removed", lambda: "web" not in root("catalog services").split())


def test(servers: Servers) -> None:
    host = Host(servers, 1)
    with step("consul acl bootstrap and policy create; requests without a token are rejected"):
        root = host.consul.with_token(field(host.consul("acl bootstrap"), "SecretID"))
        for name, rules in POLICIES.items():
            root(f"acl policy create -name={name} -rules", rules)
        host.consul.fails("kv put app/a 1", DENIED)
    with step("consul acl role and token clone: permissions follow role changes while the leader is killed"):
        roles(servers, root)
    with step("consul acl set-agent-token: an agent registers a service with a role's identity, and serves it in DNS"):
        agent_tokens(host, root)
