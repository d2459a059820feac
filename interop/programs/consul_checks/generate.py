"""Generates random requests over a small set of keys, nodes, services and checks, so that they often collide.

No timers expire during a sequence. The requests avoid the following known differences:
- An agent reverts changes that others make to its node in the catalog, and ours does so sooner than Consul's.
  Therefore, `HOST` is only modified through `/v1/agent`, while catalog requests and transactions only modify `NODES`.
- Consul's checks keep the old name and tags of a modified service. Therefore, a sequence either modifies names and tags
  or uses service checks, but not both.
- Consul's transactions report success when they drop a service or check whose node or service is missing. They also
  drop a service's tagged addresses, and report an incorrect index for a key whose value is unchanged. A failed
  transaction also leaves behind the lock delay of a session that it would have ended, but none of the seeds trigger
  this.
- Consul increases the index of a service if its empty `Meta` is omitted.
- In Consul, `replace-existing-checks` ends a service's maintenance mode. Therefore, it is not used for a service that
  may be in that mode.

docs/reference/consul-compatibility.md must list each of these, and each difference that `compare.py` accepts.
"""

import base64
import random
from dataclasses import dataclass
from typing import Any, NamedTuple

from .servers import HOST

Json = dict[str, Any]

NODES = ["alpha", "beta"]
SERVICES, SERVICE_IDS, TAGS = ["web", "db"], ["web", "web-2", "db/1"], ["v1", "v2", "Main"]
CHECK_IDS, STATUSES = ["disk", "load"], ["passing", "passing", "warning", "critical"]
# `MIXED` is the only key that receives both locks and plain writes.
MIXED = "a/mixed"
KEYS, LOCKS = ["a", "a/b", "a/b/c", "a/", "é :?", MIXED], ["lock", "a/lock", MIXED]
PREFIXES = ["", "a", "a/", "a/b", "z"]
# Filter terms for each kind of entry. `{}` is a placeholder for the selector prefix.
NODE_TERMS = ["{}Node == alpha", '{}Node matches "^[bl]"', '{}Address != "10.0.0.1"', "wan in {}TaggedAddresses"]
META_TERMS = ["{}Meta.rack == 1", "rack not in {}Meta", "{}Meta is empty"]
SERVICE_TERMS = ["v1 in {}Tags", "{}Tags is not empty", "{}Port == 80", "{}Meta.version != 1", "{}ID != web"]
SERVICE_TERMS += ["{}Weights.Passing == 5", "{}Tags not contains Main", '{}Meta["version"] == "2"']
CHECK_TERMS = ["{}Status == passing", "{}Status != critical", '{}ServiceID == ""', '{}CheckID not matches "^s"']
NO_SESSION = "00000000-1111-2222-3333-444444444444"


class Request(NamedTuple):
    """A request. `$sessionN$` is a placeholder for the Nth session's ID. Bodies other than `bytes` are sent as JSON."""

    method: str
    path: str
    params: Json = {}
    body: Any = b""


@dataclass
class Index:
    """A placeholder for the `ModifyIndex` that the `get` operation returns (0 if not found), plus `offset`."""

    get: Json
    offset: int


MALFORMED = [
    Request("GET", "nothing"),
    Request("POST", "kv/k"),
    Request("GET", "txn"),
    Request("GET", "session/create"),
    Request("DELETE", "catalog/nodes"),
    *(Request(method, "kv/") for method in ("GET", "PUT", "DELETE")),
    *(Request("GET", "kv/k", {name: "x"}) for name in ("index", "wait", "dc", "max_stale")),
    Request("GET", "kv/k", {"index": 1, "wait": 1}),
    Request("GET", "kv/k", {"stale": "", "consistent": ""}),
    *(Request("PUT", "kv/k", {name: value}) for name in ("cas", "flags") for value in ("x", "", -1, 1 << 64)),
    *(Request("PUT", "kv/k", {name: value}) for name in ("acquire", "release") for value in (NO_SESSION, "")),
    Request("PUT", "kv/k", {"cas": 0, "acquire": NO_SESSION}),
    Request("PUT", "kv/k", body=b"x" * (512 * 1024 + 1)),
    Request("DELETE", "kv/k", {"cas": "x"}),
    Request("DELETE", "kv/k", {"cas": 1, "recurse": ""}),
    *(
        Request("PUT", path, body=body)
        for path in ("txn", "catalog/register", "catalog/deregister", "agent/service/register", "agent/check/register")
        for body in (b"", b"{", b"7", b"{}", b"[]", b"\xff")
    ),
    *(Request("PUT", "txn", body=[{"KV": op}]) for op in ({"Verb": "x", "Key": "k"}, {"Verb": "set"}, {"Value": "%"})),
    Request("PUT", "txn", body=[{"KV": {"Verb": "get", "Key": "k"}}] * 129),
    *(Request("PUT", "session/create", body=body) for body in (b"{", b"[]", {"Behavior": "x"}, {"LockDelay": "x"})),
    *(Request("PUT", "session/create", body={"TTL": ttl}) for ttl in ("9s", "25h", "-10s", 10)),
    *(Request("PUT", f"session/{verb}/{name}") for verb in ("destroy", "renew") for name in ("", "x")),
    *(Request("GET", f"{path}/") for path in ("session/info", "session/node", "catalog/service", "catalog/node")),
    *(Request("GET", f"health/{path}/") for path in ("service", "checks", "node", "state")),
    Request("GET", "session/info/x"),
    Request("GET", "health/state/x"),
    Request("GET", "health/service/web", {"passing": "x"}),
    *(
        Request("PUT", "catalog/register", body={"Node": "alpha", "Address": "10.0.0.1", **fields})
        for fields in (
            {"Address": ""},
            {"ID": "x"},
            {"Datacenter": "x"},
            {"Service": {"ID": "x"}},
            {"Service": {"Service": "x", "Address": "0.0.0.0"}},
            {"Check": {"CheckID": "x", "Node": "beta"}},
        )
    ),
    *(
        Request("PUT", "agent/service/register", body={"Name": "x", **fields})
        for fields in (
            {"Port": "x"},
            {"Tags": "x"},
            {"Address": "0.0.0.0"},
            {"Weights": {"Passing": 0, "Warning": 1}},
            {"Meta": {"": "x"}},
            {"Meta": {"k": "x" * 513}},
            {"Check": {"TTL": "x"}},
            {"Check": {"TTL": "1h", "Status": "x"}},
            {"Check": {"TCP": "localhost:1"}},
        )
    ),
    *(
        Request("PUT", "agent/check/register", body={"Name": "x", **fields})
        for fields in ({}, {"TTL": "-1s"}, {"TTL": "1h", "Status": "x"}, {"TTL": "1h", "Interval": "1h", "TCP": "a:1"})
    ),
    *(Request("PUT", "agent/check/update/disk", body=body) for body in (b"{", {}, {"Status": "x"})),
    *(Request("PUT", "agent/maintenance", params) for params in ({}, {"enable": "x"}, {"enable": ""})),
    Request("PUT", "agent/service/maintenance/", {"enable": "true"}),
    Request("PUT", "event/fire/"),
]


class Generator(random.Random):
    """Generates the requests for one sequence, using keys under `root`."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.root, self.sessions = f"compare-{seed}/", 0
        self.changes_services = self.chance(0.3)
        self.maintained: set[str] = set()
        self.services = {it: (self.choice(SERVICES), self.sample(TAGS, self.randrange(3))) for it in SERVICE_IDS}
        weights = {
            self.put: 8,
            self.lock: 8,
            self.delete: 3,
            self.get: 12,
            self.txn: 14,
            self.create_session: 5,
            self.use_session: 5,
            self.register: 7,
            self.deregister: 2,
            self.read_catalog: 18,
            self.register_service: 4,
            self.register_check: 2,
            self.change_agent: 8,
            self.read_agent: 6,
            self.event: 2,
        }
        # Vary the request mix between sequences.
        self.weights = {kind: weight * self.choice([1, 1, 3]) for kind, weight in weights.items()}

    def request(self, sessions: int) -> Request:
        """Returns the next request, given the number of sessions created so far."""
        self.sessions = sessions
        return self.choices(list(self.weights), list(self.weights.values()))[0]()

    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def some(self, probability: float = 0.4, /, **choices: list[Any]) -> Json:
        """Returns a random subset of the given fields, each with a random choice of its values."""
        return {name: self.choice(values) for name, values in choices.items() if self.chance(probability)}

    def key(self, names: list[str]) -> str:
        return self.root + self.choice(names)

    def value(self, key: str) -> bytes:
        return self.randbytes(8) if key.endswith(MIXED) else self.choice([b"", b"x", b"x", b"\0\xff"])

    def flags(self) -> Json:
        return self.some(0.3, flags=[0, 1, (1 << 64) - 1])

    def session(self) -> str:
        is_known = self.sessions and self.chance(0.95)
        return f"$session{self.choice(range(self.sessions)[-3:])}$" if is_known else NO_SESSION

    def index(self, kind: str, **name: Any) -> Index | int:
        return 0 if self.chance(0.2) else Index({kind: {"Verb": "get", **name}}, self.choice([0, 0, 0, 1]))

    def read(self, path: str, params: Json) -> Request:
        return Request("GET", path, {**params, **self.choice([{}, {}, {}, {"stale": ""}, {"consistent": ""}])})

    def put(self) -> Request:
        key = self.key(KEYS)
        params = {**self.flags(), **self.some(cas=[self.index("KV", Key=key)])}
        return Request("PUT", f"kv/{key}", params, self.value(key))

    def lock(self) -> Request:
        key, verb = self.key(LOCKS), self.choice(["acquire", "acquire", "release"])
        return Request("PUT", f"kv/{key}", {verb: self.session(), **self.flags()}, self.value(key))

    def delete(self) -> Request:
        if self.chance(0.2):
            return Request("DELETE", f"kv/{self.key(PREFIXES)}", {"recurse": ""})
        key = self.key(KEYS + LOCKS)
        return Request("DELETE", f"kv/{key}", self.some(cas=[self.index("KV", Key=key)]))

    def get(self) -> Request:
        params = self.some(0.3, recurse=["", "false"], keys=["", "true"], separator=["/", "b/", ""], raw=[""])
        return self.read(f"kv/{self.key(PREFIXES if {'recurse', 'keys'} & {*params} else KEYS + LOCKS)}", params)

    def txn(self) -> Request:
        make = self.choice([self.key_ops, self.catalog_ops])
        return Request("PUT", "txn", body=[op for _ in range(self.choice([1, 1, 2, 3])) for op in make()])

    def key_ops(self) -> list[Json]:
        verbs, names = self.choice(
            [
                (["set", "set", "cas"], KEYS),
                (["lock", "lock", "unlock", "check-session"], LOCKS),
                (["get", "check-index", "check-not-exists", "delete", "delete-cas"], KEYS + LOCKS),
                (["get-tree", "get-tree", "delete-tree"], PREFIXES),
            ]
        )
        verb, key = self.choice(verbs), self.key(names)
        op = {"Verb": verb, "Key": key, "Value": base64.b64encode(self.randbytes(8)).decode(), **self.flags()}
        if verb in ("cas", "check-index", "delete-cas"):
            op["Index"] = self.index("KV", Key=key)
        return [{"KV": {**op, "Session": self.session()} if names is LOCKS else op}]

    def catalog_ops(self) -> list[Json]:
        node, verb = self.choice(NODES), self.choice(["set", "set", "cas", "cas", "get", "get", "delete", "delete-cas"])
        service = {**self.service("Service"), "TaggedAddresses": None}
        rows = {"Node": self.node(node, "Meta"), "Service": service, "Check": self.check(node, [service["ID"]])}
        kind = self.choice(list(rows))
        op = {"Node": node} if kind == "Service" else {}
        index = {"ModifyIndex": self.index(kind, **op, **{kind: rows[kind]})} if verb.endswith("cas") else {}
        needed = [
            {"Node": {"Verb": "set", "Node": rows["Node"]}},
            {"Service": {"Verb": "set", "Node": node, "Service": service}},
        ]
        before = needed[: list(rows).index(kind)] if verb in ("set", "cas") else []
        return [*before, {kind: {"Verb": verb, **op, kind: rows[kind] | index}}]

    def create_session(self) -> Request:
        fields = self.some(Name=["", "job"], Behavior=["release", "delete"], TTL=["", "0s", "1h", "3600.5s"])
        fields["LockDelay"] = self.choice(["0s", "0s", 0, "1m", 60, 60 * 10**9])
        checks = self.choice([[], ["serfHealth"], [self.choice(CHECK_IDS)], [self.agent_check_id()]])
        older = self.choice([[], ["serfHealth"], [self.agent_check_id()], ["serfHealth", self.choice(CHECK_IDS)]])
        lists = [{}, {}, {"NodeChecks": checks}, {"ServiceChecks": [{"ID": it} for it in checks]}]
        lists += [{"Checks": []}, {"Checks": older}, {"Checks": older, "NodeChecks": checks}]
        return Request("PUT", "session/create", body={**fields, **self.some(0.2, Node=NODES), **self.choice(lists)})

    def use_session(self) -> Request:
        if self.chance(0.4):
            return Request("PUT", f"session/{self.choice(['destroy', 'renew'])}/{self.session()}")
        path = self.choice(["list", f"info/{self.session()}", f"node/{self.choice([HOST, *NODES])}"])
        return self.read(f"session/{path}", {})

    def node(self, name: str, meta: str) -> Json:
        fields = self.some(0.3, TaggedAddresses=[{"wan": "192.0.2.1"}], **{meta: [{"rack": "1"}, {"rack": "2"}]})
        # A node's ID, if it has one, never changes.
        identity = {"ID": NO_SESSION.replace("0", "a")} if name == "alpha" else {}
        return {"Node": name, "Address": self.choice(["10.0.0.1", "10.0.0.1", "example.org"]), **identity, **fields}

    def service(self, name_field: str) -> Json:
        fields = self.some(
            0.3,
            Address=["10.0.1.1", "2001:db8::1", "example.org"],
            Port=[0, 80],
            Meta=[{"version": "1"}, {"version": "2"}],
            Weights=[{"Passing": 5, "Warning": 0}, {"Passing": 2, "Warning": 2}],
            TaggedAddresses=[{"wan": {"Address": "192.0.2.2", "Port": 443}}],
            EnableTagOverride=[False],
        )
        service_id = self.choice(SERVICE_IDS)
        name, tags = self.services[self.choice(SERVICE_IDS) if self.changes_services else service_id]
        return {name_field: name, "ID": service_id, "Tags": tags, **fields}

    def owner(self, service_ids: list[str]) -> Json:
        return {} if self.changes_services else self.some(ServiceID=service_ids)

    def check(self, node: str, service_ids: list[str] = SERVICE_IDS) -> Json:
        fields = self.some(Name=["Disk"], Notes=["note"], Output=["output"]) | self.owner(service_ids)
        return {"Node": node, "CheckID": self.choice(CHECK_IDS), **self.some(0.8, Status=STATUSES), **fields}

    def register(self) -> Request:
        node = self.choice(NODES)
        body = {**self.node(node, "NodeMeta"), **self.some(0.6, Service=[self.service("Service")])}
        body |= self.some(0.3, Check=[self.check(node)], Checks=[[self.check(node)]], SkipNodeUpdate=[True])
        return Request("PUT", "catalog/register", body=body)

    def deregister(self) -> Request:
        part = self.some(0.5, ServiceID=SERVICE_IDS, CheckID=CHECK_IDS)
        return Request("PUT", "catalog/deregister", body={"Node": self.choice(NODES), **part})

    def expression(self, terms: list[str], depth: int) -> str:
        if depth == 0 or self.chance(0.4):
            return self.choice(["", "", "not "]) + self.choice(terms)
        both = self.choice([" and ", " or "]).join(self.expression(terms, depth - 1) for _ in range(2))
        return self.choice(["{}", "({})", "not ({})"]).format(both)

    def filter(self, *groups: tuple[str, list[str]]) -> Json:
        """Randomly returns either no filter or one built from the given (prefix, terms) groups."""
        terms = [term.format(prefix) for prefix, terms in groups for term in terms]
        return self.some(filter=[self.expression(terms, 2)])

    def read_catalog(self) -> Request:
        node, service = self.choice([HOST, *NODES, "ALPHA"]), self.choice([*SERVICES, *SERVICES, "WEB"])
        meta = self.some(0.2, **{"node-meta": ["rack:1", "rack", ["rack:1", "row:1"]]})
        tags = self.some(0.3, tag=[*TAGS, "main", TAGS[:2]])
        checks = self.filter(("", CHECK_TERMS))
        entries = self.filter(("", NODE_TERMS), ("Node", META_TERMS), ("Service", SERVICE_TERMS))
        instances = self.filter(("Node.", NODE_TERMS), ("Service.", SERVICE_TERMS), ("Checks.", CHECK_TERMS))
        choices = [
            ("catalog/nodes", meta | self.filter(("", NODE_TERMS + META_TERMS))),
            ("catalog/services", meta),
            (f"catalog/service/{service}", meta | tags | entries),
            (f"catalog/{self.choice(['node', 'node-services'])}/{node}", self.filter(("", SERVICE_TERMS))),
            (f"health/service/{service}", meta | tags | instances),
            (f"health/service/{service}", self.some(0.9, passing=["", "1", "false"])),
            (f"health/checks/{service}", meta | checks),
            (f"health/node/{node}", checks),
            (f"health/state/{self.choice(['any', *STATUSES])}", meta | checks),
        ]
        return self.read(*self.choice(choices))

    def ttl_check(self) -> Json:
        return {"TTL": self.choice(["1h", "2h"]), **self.some(Status=STATUSES, Notes=["note"])}

    def register_service(self) -> Request:
        checks = self.some(Check=[self.ttl_check()], Checks=[[self.ttl_check()]])
        body = self.service("Name") | (self.some(0.2, ID=[""]) if self.changes_services else checks)
        may_replace = body["ID"] not in self.maintained
        if self.chance(0.2):
            body = {name.lower(): value for name, value in body.items()}
        params = self.some(0.3, **{"replace-existing-checks": ["true"]})
        return Request("PUT", "agent/service/register", params if may_replace else {}, body)

    def register_check(self) -> Request:
        body = {"Name": self.choice(CHECK_IDS)} | self.ttl_check() | self.some(ID=CHECK_IDS) | self.owner(SERVICE_IDS)
        return Request("PUT", "agent/check/register", body=body)

    def agent_check_id(self) -> str:
        service = self.choice(SERVICE_IDS)
        return self.choice([*CHECK_IDS, f"service:{service}", f"service:{service}", f"service:{service}:2"])

    def change_agent(self) -> Request:
        check, service = self.agent_check_id(), self.choice(SERVICE_IDS)
        maintenance = {"enable": self.choice(["true", "false", "false"]), "reason": self.choice(["repair", "move"])}
        maintained = "unknown" if self.changes_services else service
        choices = [
            *(Request("PUT", f"agent/check/{it}/{check}", self.some(note=["note"])) for it in ("pass", "warn", "fail")),
            Request("PUT", f"agent/check/update/{check}", body={"Status": self.choice(STATUSES), "Output": "output"}),
            Request("PUT", f"agent/check/deregister/{check}"),
            Request("PUT", f"agent/service/deregister/{service}"),
            Request("PUT", f"agent/service/maintenance/{maintained}", maintenance),
            Request("PUT", "agent/maintenance", maintenance),
        ]
        request = self.choice(choices)
        if request.path.startswith("agent/service/maintenance/") and maintenance["enable"] == "true":
            self.maintained.add(maintained)
        return request

    def read_agent(self) -> Request:
        service, name = self.choice(SERVICE_IDS), self.choice(SERVICES)
        if self.chance(0.6):
            services, checks = self.filter(("", SERVICE_TERMS)), self.filter(("", CHECK_TERMS))
            path, params = self.choice([("services", services), *[("checks", checks)] * 2, (f"service/{service}", {})])
            return Request("GET", f"agent/{path}", params)
        path, params = self.choice([(f"id/{service}", {}), (f"id/{service}", {"format": "text"}), (f"name/{name}", {})])
        return Request("GET", f"agent/health/service/{path}", params)

    def event(self) -> Request:
        name = self.root.strip("/") + self.choice("ab")
        if self.chance(0.5):
            return Request("PUT", f"event/fire/{name}", body=self.choice([b"", b"payload"]))
        return Request("GET", "event/list", {"name": name})
