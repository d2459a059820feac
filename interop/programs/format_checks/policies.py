"""Compares which ACL policies we and a real Consul accept, and what those policies allow.

The deliberate differences are `Generator.stricter`, `STRICTER_ERRORS` and the byte order mark, which
docs/reference/consul-compatibility.md lists.
"""

import http.client
import json
import re
from collections.abc import Iterator
from typing import Any

from consul_checks.real import RealAgent
from consul_checks.servers import call
from harness import Lab, Member, check, free_port, wait_for

from .verdicts import ISOLATED, Dice, Verdict

type Fields = list[tuple[str, str]]
# A rule's kind, its name if it has one, and its block or value.
type Rule = tuple[str, str | None, Fields | str]

REJECTED = "rejected"
MARK = "\ufeff"
MANAGEMENT = "aaaaaaaa-1111-2222-3333-444444444444"
ANONYMOUS = "00000000-0000-0000-0000-000000000002"
LEVELS = ["read", "write", "write", "deny"]
KEYS = ["", "", "a", "a/", "a/b", "é", "a#b", "a/*", 'a"b', "${a}"]
NAMES = {"key": KEYS, "service": ["", "w", "web"], "event": ["", "deploy"], "query": ["", "q"]}
NAMES |= {kind: ["", "n", "n1", "other"] for kind in ("node", "session", "agent")}
GAPS = [" ", " ", " ", " ", "\n", "\r\n", "\t", " # é }\n", ' // "\n', " /* { */ ", "/* a\n * b **/"]
STRAY = ["{", "}", "[", "]", "=", ",", ":", ";", '"', "'", "/*", "*/", "#", "//", "\u00a0", "\u3000", "1", "true", "x"]

# The reasons for which we may reject a policy with a mistake that Consul accepts. The last two apply to a block without
# a name, and to an invalid value that a later one replaces.
STRICTER_ERRORS = re.compile("unknown rule|unknown field|key has no value|invalid JSON|expected a block|invalid policy")

OTHER = {"Node": "other", "Address": "192.0.2.1"}
PROBES: list[tuple[str, str, object]] = [
    *((method, f"kv/{key}", None) for key in ("a", "a/b", "%C3%A9", "z") for method in ("GET", "DELETE")),
    *(("GET", f"kv/{key}", None) for key in ("a%23b", "a/*", "a%22b", "$%7Ba%7D")),
    ("GET", "acl/policies", None),
    ("PUT", f"acl/token/{ANONYMOUS}", {"AccessorID": ANONYMOUS, "Description": "probe"}),
    ("GET", "operator/raft/configuration", None),
    ("PUT", "agent/token/agent", {"Token": MANAGEMENT}),
    ("PUT", "event/fire/deploy", None),
    ("PUT", "catalog/deregister", {"Node": "nobody"}),
    ("PUT", "catalog/register", {**OTHER, "SkipNodeUpdate": True, "Service": {"Service": "web"}}),
    ("PUT", "session/create", {"Node": "other", "Checks": []}),
]


class Generator(Dice):
    """Generates one policy, which is either valid, or has one mistake."""

    def rule(self) -> Rule:
        if self.chance(0.25):
            return self.choice(["acl", "acl", "operator", "keyring"]), None, self.mostly(LEVELS, [""], 0.05)
        kind = self.choice([*NAMES, *["key"] * 6])
        levels = [*LEVELS, "list"] if kind == "key" else LEVELS
        fields = [("policy", self.choice(levels)) for _ in range(self.mostly([1], [2], 0.1))]
        if kind == "service" and self.chance(0.3):
            fields.append(("intentions", self.choice(LEVELS)))
        return kind + self.choice(["", "_prefix", "_prefix"]), self.choice(NAMES[kind]), fields

    def invalid(self) -> Rule:
        blocks: list[Fields] = [[], [("policy", "")], [("policy", "none")], [("policy", "deny ")]]
        rules: list[Rule] = [("key_prefix", "a/", it) for it in blocks]
        rules += [("service", "web", [("policy", "list")]), ("service", "web", [("intentions", "read")])]
        rules += [("acl", None, "list"), ("acl", None, []), ("operator", None, "all"), ("key", None, "deny")]
        return self.choice(rules)

    def stricter(self) -> Rule:
        """Returns a rule that we reject, whether or not Consul does."""
        rules: list[Rule] = [("keys", "a", [("policy", "deny")]), ("operators", None, "deny")]
        rules += [("key", "a", [("policy", "write"), ("polcy", "deny")]), ("key", "a", [("policy", "Deny")])]
        rules += [("key_prefix", None, [("policy", "deny")])]
        return self.choice(rules)

    def string(self, text: str) -> str:
        return json.dumps(text, ensure_ascii=self.chance(0.3))

    def word(self, text: str) -> str:
        return self.mostly([text], [self.string(text)], 0.15)

    def hcl(self, rule: Rule) -> list[str]:
        kind, name, body = rule
        if isinstance(body, str):
            return [self.word(kind), "=", self.string(body)]
        block = ["{"]
        for field, value in body:
            block += [self.word(field), "=", self.string(value), *self.mostly([[]], [[","]], 0.1)]
        block.append("}")
        if name is None:
            return [self.word(kind), *block]
        label = name if name.isalnum() and self.chance(0.2) else self.string(name)
        nested = [["{", label, *block, "}"], ["=", "{", label, "=", *block, "}"]]
        return [self.word(kind), *self.mostly([[label, *block]], nested, 0.15)]

    def json(self, rule: Rule) -> list[str]:
        kind, name, body = rule
        if isinstance(body, str):
            return [self.string(kind), ":", self.string(body)]
        value = ["{", *joined([[self.string(field), ":", self.string(it)] for field, it in body]), "}"]
        if name is not None:
            value = ["{", self.string(name), ":", *self.mostly([value], [["[", *value, "]"]], 0.15), "}"]
        return [self.string(kind), ":", *self.mostly([value], [["[", *value, "]"]], 0.15)]

    def damage(self, tokens: list[str]) -> None:
        at = self.randrange(len(tokens))
        match self.randrange(4):
            case 0:
                del tokens[at]
            case 1:
                del tokens[at + 1 :]
            case 2:
                tokens[at] = self.choice(STRAY)
            case _:
                tokens.insert(at, self.choice(STRAY))

    def policy(self) -> tuple[str, str]:
        """Returns the kind of the policy, and its text."""
        kind = self.choices(["valid", "invalid", "stricter", "damaged"], [55, 10, 5, 30])[0]
        rules = [self.rule() for _ in range(self.randint(1, 5))]
        if mistake := {"invalid": self.invalid, "stricter": self.stricter}.get(kind):
            rules.insert(self.randint(0, len(rules)), mistake())
        if self.chance(0.3):
            tokens, gaps = ["{", *joined([self.json(it) for it in rules]), "}"], ["", " ", "\n", "\r\n\t"]
        else:
            tokens, gaps = [token for it in rules for token in self.hcl(it)], self.mostly([[" "]], [GAPS], 0.5)
        if kind == "damaged":
            self.damage(tokens)
        return kind, self.mostly([""], [MARK], 0.02) + "".join(token + self.choice(gaps) for token in tokens)


def joined(items: list[list[str]]) -> list[str]:
    return [token for item in items for token in (",", *item)][1:]


class Server:
    """A server with ACLs, and a token whose only policy is replaced for each input."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=60)
        self.error = ""
        wait_for("ACLs", lambda: self.manage("catalog/register", OTHER))
        self.policy = self.manage("acl/policy", {"Name": "generated"})["ID"]
        self.token = self.manage("acl/token", {"Policies": [{"ID": self.policy}]})["SecretID"]

    def send(self, method: str, path: str, body: object, token: str) -> tuple[int, str]:
        try:
            data = None if body is None else json.dumps(body).encode()
            self.connection.request(method, f"/v1/{path}", data, {"X-Consul-Token": token})
            response = self.connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            self.connection.close()
            raise

    def manage(self, path: str, body: object) -> Any:
        status, text = self.send("PUT", path, body, MANAGEMENT)
        check(status == 200, f"{path}: {status} {text}")
        return json.loads(text)

    def allows(self, method: str, path: str, body: object) -> bool:
        status, text = self.send(method, path, body, self.token)
        check(status in (200, 403, 404), f"{method} {path}: {status} {text}")
        return status != 403

    def read(self, rules: str, may_panic: bool = False) -> list[str] | str:
        """Returns the probes that the rules allow, or `REJECTED`."""
        body = {"Name": "generated", "Rules": rules}
        try:
            status, self.error = self.send("PUT", f"acl/policy/{self.policy}", body, MANAGEMENT)
        except http.client.RemoteDisconnected:
            # Consul's handler panics on some rules, such as `acl {}`, and then drops the connection.
            if may_panic:
                return REJECTED
            raise
        if status != 200:
            return REJECTED
        return [f"{number}: {probe[0]} {probe[1]}" for number, probe in enumerate(PROBES) if self.allows(*probe)]


def start_ours(lab: Lab) -> Server:
    address, member = f"127.0.0.1:{free_port()}", Member(lab, "n1")
    member.flags = [f"--initial-cluster=n1={member.peer_url}", f"--listen-consul-urls=http://{address}"]
    member.flags.append("--consul-acl-default-policy=deny")
    lab.start("policies", member.command(), ISOLATED)
    wait_for("ACLs to be bootstrapped", lambda: call(address, "PUT", "acl/bootstrap", {"BootstrapSecret": MANAGEMENT}))
    return Server(address)


def start_consul(lab: Lab) -> Server:
    acl = {"enabled": True, "default_policy": "deny", "tokens": {"master": MANAGEMENT, "default": MANAGEMENT}}
    return Server(RealAgent(lab, "n1", "127.0.0.1", server=True, bootstrap=True, acl=acl).address)


def compare(lab: Lab, seeds: range) -> Iterator[Verdict]:
    ours, consul = start_ours(lab), start_consul(lab)
    for seed in seeds:
        kind, text = Generator(seed).policy()
        our, their = ours.read(text), consul.read(text.removeprefix(MARK), may_panic=True)
        if their == REJECTED:
            yield Verdict(seed, text, f"{kind}, rejected by both", our, their)
        elif kind == "stricter" or (kind != "valid" and our == REJECTED and STRICTER_ERRORS.search(ours.error)):
            yield Verdict(seed, text, f"{kind}, listed difference: only we reject it", our, REJECTED)
        else:
            yield Verdict(seed, text, f"{kind}, accepted by both", ours.error if our == REJECTED else our, their)
