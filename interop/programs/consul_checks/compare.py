"""Sends the same random requests to our agent and to a client agent of a real Consul, and lists the differences.

The accepted differences are in `ACCEPTED_STATUSES` and `incomparable`, and those that change the state at the top of
`generate.py`.
"""

from __future__ import annotations

import bisect
import collections
import contextlib
import http.client
import json
import re
import urllib.parse
from collections.abc import Iterable, Iterator
from typing import Any

from harness import check, step, wait_for

from .generate import MALFORMED, MIXED, NODES, Generator, Index, Json, Request
from .real import RealAgent, start_real_server
from .servers import HOST, HOST_SETTINGS, Servers, call

SEQUENCES, STEPS = 18, 150
HEADERS = ("X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact", "X-Consul-ContentHash", "Allow")
# The parts of error texts that clients look for.
READ_BY_CLIENTS = re.compile("^invalid session|^Invalid Session TTL|too large|No path to datacenter")
EMPTY: list[object] = [None, "", [], {}]

# A pattern for the path, our status, and Consul's.
ACCEPTED_STATUSES = [
    # Newer versions of Consul answer 404 for an unknown service or check too.
    ("agent/(service|check)/deregister/", 404, 200),
    ("agent/check/(pass/|warn/|fail/|update/|register)", 404, 500),
    # Bad input gets 400, so that no client retries it.
    ("kv/k$|catalog/(de)?register", 400, 500),
    ("txn", 400, 409),
    # A session with a malformed id is an unknown session.
    ("session/(destroy|info)/x", 200, 500),
    ("session/renew/x", 404, 500),
]


def incomparable(row: Json, path: str) -> set[str]:
    """The fields of an object in the response to `path` that are left out on both sides."""
    # The servers' own service, the service mesh, an error text, a hash, and the clock of Consul's gossip.
    hidden = {"consul", "Expose", "MeshGateway", "What", "ContentHash", "LTime"}
    # Every agent of Consul puts its network segment, which is empty but in Consul Enterprise, into its node's `Meta`.
    hidden.add("consul-network-segment")
    if str(row.get("Key")).endswith(MIXED):
        # In Consul a plain write resets the count of acquisitions, which then is no fencing token.
        hidden.add("LockIndex")
    if row.get("Type") == "ttl" and path.startswith("health/"):
        # If the status stays the same, both agents write a new output to the catalog later: see `compare_outputs`.
        hidden |= {"Output", "ModifyIndex"}
    if path.startswith("agent/"):
        # Newer versions name the datacenter of a service.
        hidden.add("Datacenter")
    if path.startswith("agent/health/"):
        # Consul leaves these blank here. Ours are those of `agent/checks`.
        hidden |= {"Type", "Definition"}
    if "Results" in row:
        # Consul repeats its headers in the body of a read-only transaction, without documenting it.
        hidden |= {"Index", "LastContact", "KnownLeader", "ConsistencyLevel"}
    return hidden


def is_about_servers(item: Any) -> bool:
    """We have three servers, and Consul has one."""
    return isinstance(item, dict) and item.get("Node") in ("n1", "n2", "n3")


def name_of(item: Any) -> str:
    """Of a tag, a session, a check or an instance."""
    return str(item if isinstance(item, str) else item.get("ID") or item.get("CheckID") or item["Service"]["ID"])


class Side:
    """A connection to one of the compared agents. It replaces ids and indexes by what both sides have in common."""

    def __init__(self, address: str, *members: str) -> None:
        self.members = members
        self.connection = http.client.HTTPConnection(address, timeout=60)
        self.ids: dict[str, str] = {}
        self.sessions = 0
        # An index from between each write and the next.
        self.marks: list[int] = []
        self.mark()

    def resolved(self, value: Any) -> Any:
        """Replaces the placeholders in a part of a request."""
        return json.loads(re.sub(r"\$\w+\$", lambda it: self.ids[it[0]], json.dumps(value, default=self.index)))

    def send(self, request: Request) -> tuple[http.client.HTTPResponse, Any]:
        path, params = self.resolved([request.path, request.params])
        body = request.body if isinstance(request.body, bytes) else json.dumps(self.resolved(request.body)).encode()
        target = f"/v1/{urllib.parse.quote(path)}?{urllib.parse.urlencode(params, doseq=True)}"
        self.connection.request(request.method, target, body)
        response = self.connection.getresponse()
        text = response.read().decode(errors="backslashreplace")
        return response, json.loads(text) if response.getheader("Content-Type") == "application/json" else text

    def get(self, path: str, **params: str) -> Any:
        return self.send(Request("GET", path, params))[1]

    def modify_index(self, op: Json) -> int:
        results = self.send(Request("PUT", "txn", body=[op]))[1]["Results"] or []
        return sum(row["ModifyIndex"] for result in results for row in result.values())

    def index(self, index: Index) -> int:
        return self.modify_index(index.get) + index.offset

    def mark(self) -> None:
        op = {"Verb": "set", "Key": "compare-mark", "Flags": len(self.marks) + 1}
        self.marks.append(self.modify_index({"KV": op}))

    def write_at(self, index: int) -> str:
        """Names the write that has made this index."""
        return f"write {bisect.bisect(self.marks, index)}" if index else "none"

    def run(self, request: Request) -> tuple[Json, int]:
        """Returns the comparable parts of the response, and its `X-Consul-Index` or 0."""
        for member in self.members if "stale" in request.params else ():
            # A linearizable read lets the member catch up.
            call(member, "GET", "kv/compare-mark")
        response, body = self.send(request)
        if response.status == 200 and request.path == "session/create":
            self.ids[f"$session{self.sessions}$"], self.sessions = body["ID"], self.sessions + 1
        if response.status == 200 and request.path.startswith("event/fire/"):
            self.ids[f"$event{len(self.marks)}$"] = body["ID"]
            wait_for("the event", lambda: body["ID"] in str(self.get("event/list", name=body["Name"])))
        if request.method != "GET":
            self.mark()
        index, headers = int(response.getheader("X-Consul-Index", 0)), self.headers(request, response, body)
        if isinstance(body, str) and response.status != 200:
            body = " ".join(READ_BY_CLIENTS.findall(body.removeprefix("rpc error making call: ")))
        elif "passing" in request.params:
            # Consul's filter changes the order.
            body.sort(key=lambda it: (it["Node"]["Node"], name_of(it)))
        return self.normalized({"status": response.status, **headers, "body": body}, request.path), index

    def headers(self, request: Request, response: http.client.HTTPResponse, body: Any) -> Json:
        """Which headers are there, and what the index stands for where Consul defines that."""
        headers: Json = {name: True for name in HEADERS if response.getheader(name)}
        index = int(response.getheader("X-Consul-Index", 0))
        if request.path == "event/list":
            last = int(body[-1]["ID"].replace("-", ""), 16) if body else 1
            return {"X-Consul-Index": index == (last >> 64) ^ (last % (1 << 64))}
        if request.path.startswith("kv/") and response.status == 200:
            headers["X-Consul-Index"] = self.write_at(index)
        return headers

    def normalized(self, value: Any, path: str, field: str = "") -> Any:
        if isinstance(value, list):
            items = [self.normalized(it, path) for it in value if not is_about_servers(it)]
            if field == "Errors":
                # If a lock delay fails a transaction, Consul reports no other error.
                return [item for item, it in zip(items, value) if "lock delay" in it["What"]] or items
            # Consul has these in the order of random ids or of a hash table.
            is_unordered = path.startswith(("session/", "catalog/services", "agent/health/"))
            return sorted(items, key=name_of) if is_unordered else items
        if isinstance(value, dict):
            hidden = incomparable(value, path)
            return {name: self.normalized(it, path, name) for name, it in value.items() if name not in hidden}
        if field in ("CreateIndex", "ModifyIndex"):
            return self.write_at(value)
        return next((name for name, it in self.ids.items() if it == value), value)

    def close(self) -> None:
        """Removes everything but keys and events, whose names belong to one sequence."""
        paths = [f"session/destroy/{it['ID']}" for it in self.get("session/list")]
        paths += [f"agent/check/deregister/{it}" for it in self.get("agent/checks")]
        paths += [f"agent/service/deregister/{it}" for it in self.get("agent/services")]
        for path in paths:
            self.send(Request("PUT", path))
        for node in NODES:
            self.send(Request("PUT", "catalog/deregister", body={"Node": node}))
        self.connection.close()


def differences(ours: Any, theirs: Any, field: str = "") -> Iterator[tuple[str, str]]:
    """Yields each field that differs, and its values. Consul's empty fields may also be null or left out."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in ["status"] if ours.get("status") != theirs.get("status") else {**ours, **theirs}:
            yield from differences(ours.get(key, "(no such field)"), theirs.get(key), key)
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for pair in zip(ours, theirs):
            yield from differences(*pair, field)
    elif ours != theirs and not (ours in EMPTY and theirs in EMPTY):
        yield field, f"ours:   {ours!r}\n  theirs: {theirs!r}"


def is_accepted(path: str, ours: Json, theirs: Json) -> bool:
    statuses = ours["status"], theirs["status"]
    return any(re.match(pattern, path) and (*accepted,) == statuses for pattern, *accepted in ACCEPTED_STATUSES)


def has_moved_wrongly(reads: dict[str, tuple[Json, int]], request: Request, response: Json, index: int) -> bool:
    """Whether our index has fallen since the last such read, or has stayed although the result has changed.

    Apart from keys, either server may raise an index without a change, and each does so at other times.
    """
    name = str((request.path, [it for it in request.params.items() if it[0] not in ("stale", "consistent")]))
    (last_response, last_index), reads[name] = reads.get(name, (response, index)), (response, index)
    return index < last_index or (index == last_index and response != last_response)


def compare_sequence(ours: Side, theirs: Side, requests: Iterable[Request]) -> Iterator[tuple[str, str]]:
    """Yields the kind and the description of each difference."""
    reads: dict[str, tuple[Json, int]] = {}
    for number, request in enumerate(requests):
        (our, index), (their, _) = ours.run(request), theirs.run(request)
        found = {} if is_accepted(request.path, our, their) else dict(differences(our, their))
        if index and request.path != "event/list" and has_moved_wrongly(reads, request, our, index):
            found["index"] = f"ours:   {index}"
        endpoint = "kv" if request.path.startswith("kv/") else "/".join(request.path.split("/")[:2])
        for field, values in found.items():
            yield f"{request.method} {endpoint}: {field}", f"step {number}: {str(request)[:1000]}\n  {values}"


def compare_outputs(ours: Side, theirs: Side) -> None:
    """Waits until our catalog has the outputs that Consul's agent has."""
    outputs = lambda checks: {it["CheckID"]: it["Output"] for it in checks if it["Type"] == "ttl"}
    expected = outputs(theirs.get("agent/checks").values())
    wait_for(f"the outputs {expected}", lambda: outputs(ours.get(f"health/node/{HOST}")) == expected, 60)


def compare(servers: Servers, their_address: str) -> None:
    found = collections.defaultdict(list)
    for seed in range(SEQUENCES + 1):
        generator, ours, theirs = Generator(seed), Side(servers.address, *servers.http.values()), Side(their_address)
        with contextlib.closing(ours), contextlib.closing(theirs):
            generated = (generator.request(min(ours.sessions, theirs.sessions)) for _ in range(STEPS))
            for kind, description in compare_sequence(ours, theirs, generated if seed else MALFORMED):
                found[kind].append(f"seed {seed}, {description}")
                # What follows the first difference of a random sequence may be its consequence.
                if seed:
                    break
            else:
                compare_outputs(ours, theirs)
    for kind, descriptions in sorted(found.items()):
        print(f"{kind} ({len(descriptions)} times)\n  {min(descriptions, key=len)}")
    check(not found, f"{len(found)} kinds of differences")


def test(servers: Servers) -> None:
    server = start_real_server(servers.lab, "127.0.0.1")
    agent = RealAgent(servers.lab, HOST, "127.0.0.1", retry_join=[server.gossip], **HOST_SETTINGS)
    wait_for("our agent's node", lambda: servers.get(f"health/node/{HOST}"))
    with step(f"{SEQUENCES} random sequences of {STEPS} requests, and bad input, have the same results on Consul"):
        compare(servers, agent.address)
