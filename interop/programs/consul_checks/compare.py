"""Sends the same random requests to our agent and to a real Consul client agent, and reports any differences.

Known differences in responses are listed in `ACCEPTED_STATUSES` and `incomparable`. Known differences that affect the
stored state are listed at the top of `generate.py`.
"""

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
# The error message fragments that clients match on.
READ_BY_CLIENTS = re.compile("^invalid session|^Invalid Session TTL|too large|No path to datacenter")
EMPTY: list[object] = [None, "", [], {}]

# Known status code differences, as (path pattern, our status, Consul's status).
ACCEPTED_STATUSES = [
    # Newer Consul versions also return 404 for an unknown service or check.
    ("agent/(service|check)/deregister/", 404, 200),
    ("agent/check/(pass/|warn/|fail/|update/|register)", 404, 500),
    # We return 400 for invalid input, so that clients do not retry it.
    ("kv/k$|catalog/(de)?register", 400, 500),
    ("txn", 400, 409),
    # We treat a malformed session ID as an unknown session.
    ("session/(destroy|info)/x", 200, 500),
    ("session/renew/x", 404, 500),
]


def incomparable(row: Json, path: str) -> set[str]:
    """Returns the fields of a response object that are excluded from the comparison."""
    # Ignore the servers' own service, service mesh fields, error messages, hashes, and the gossip clock.
    hidden = {"consul", "Expose", "MeshGateway", "What", "ContentHash", "LTime"}
    # Consul agents add their network segment to the node's `Meta`. It is always empty outside of Consul Enterprise.
    hidden.add("consul-network-segment")
    if str(row.get("Key")).endswith(MIXED):
        # In Consul, a plain write resets `LockIndex`, which makes it unusable as a fencing token.
        hidden.add("LockIndex")
    if row.get("Type") == "ttl" and path.startswith("health/"):
        # If the status is unchanged, both agents delay syncing a new output to the catalog. See `compare_outputs`.
        hidden |= {"Output", "ModifyIndex"}
    if path.startswith("agent/"):
        # Newer Consul versions include the datacenter of a service.
        hidden.add("Datacenter")
    if path.startswith("agent/health/"):
        # Consul leaves these fields blank here, while we return the same values as `agent/checks`.
        hidden |= {"Type", "Definition"}
    if "Results" in row:
        # Consul repeats its headers in the body of a read-only transaction. This behaviour is undocumented.
        hidden |= {"Index", "LastContact", "KnownLeader", "ConsistencyLevel"}
    return hidden


def with_merged_checks(session: Json) -> Json:
    """Moves a session's `Checks` into its `NodeChecks`, as we report them. The session depends on both lists."""
    merged = {*(session.get("Checks") or []), *(session["NodeChecks"] or [])}
    return {name: it for name, it in session.items() if name != "Checks"} | {"NodeChecks": sorted(merged)}


def is_about_servers(item: Any) -> bool:
    """Returns true for entries that describe a server. These differ because we run three servers and Consul one."""
    return isinstance(item, dict) and item.get("Node") in ("n1", "n2", "n3")


def name_of(item: Any) -> str:
    """Returns the name or ID of a tag, session, check or service instance."""
    return str(item if isinstance(item, str) else item.get("ID") or item.get("CheckID") or item["Service"]["ID"])


class Side:
    """A connection to one of the compared agents. It normalizes IDs and indexes so that they can be compared."""

    def __init__(self, address: str, *members: str) -> None:
        self.members = members
        self.connection = http.client.HTTPConnection(address, timeout=60)
        self.ids: dict[str, str] = {}
        self.sessions = 0
        # Marker indexes, with one recorded between each pair of consecutive writes.
        self.marks: list[int] = []
        self.mark()

    def resolved(self, value: Any) -> Any:
        """Substitutes the placeholders in part of a request."""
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
        """Returns a label for the write that produced this index."""
        return f"write {bisect.bisect(self.marks, index)}" if index else "none"

    def run(self, request: Request) -> tuple[Json, int]:
        """Sends a request. Returns the comparable parts of the response, and its `X-Consul-Index` (0 if absent)."""
        for member in self.members if "stale" in request.params else ():
            # A linearizable read forces the member to catch up.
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
            # Consul's filter reorders the results.
            body.sort(key=lambda it: (it["Node"]["Node"], name_of(it)))
        return self.normalized({"status": response.status, **headers, "body": body}, request.path), index

    def headers(self, request: Request, response: http.client.HTTPResponse, body: Any) -> Json:
        """Returns the headers that are present, and the meaning of the index where Consul specifies it."""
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
                # If a transaction fails because of a lock delay, Consul does not report any other errors.
                return [item for item, it in zip(items, value) if "lock delay" in it["What"]] or items
            # Consul returns these in random ID order or hash table order.
            is_unordered = path.startswith(("session/", "catalog/services", "agent/health/"))
            return sorted(items, key=name_of) if is_unordered else items
        if isinstance(value, dict):
            if "NodeChecks" in value:
                value = with_merged_checks(value)
            hidden = incomparable(value, path)
            return {name: self.normalized(it, path, name) for name, it in value.items() if name not in hidden}
        if field in ("CreateIndex", "ModifyIndex"):
            return self.write_at(value)
        return next((name for name, it in self.ids.items() if it == value), value)

    def close(self) -> None:
        """Removes everything except keys and events, whose names are unique to each sequence."""
        paths = [f"session/destroy/{it['ID']}" for it in self.get("session/list")]
        paths += [f"agent/check/deregister/{it}" for it in self.get("agent/checks")]
        paths += [f"agent/service/deregister/{it}" for it in self.get("agent/services")]
        for path in paths:
            self.send(Request("PUT", path))
        for node in NODES:
            self.send(Request("PUT", "catalog/deregister", body={"Node": node}))
        self.connection.close()


def differences(ours: Any, theirs: Any, field: str = "") -> Iterator[tuple[str, str]]:
    """Yields each differing field and its values. A field that is empty in Consul may also be null or absent."""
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


def has_wrong_index(reads: dict[str, tuple[Json, int]], request: Request, response: Json, index: int) -> bool:
    """Returns true if our index decreased since the last identical read, or stayed the same while the result changed.

    Except for keys, either server may increase an index without a change, and they do so at different times.
    """
    name = str((request.path, [it for it in request.params.items() if it[0] not in ("stale", "consistent")]))
    (last_response, last_index), reads[name] = reads.get(name, (response, index)), (response, index)
    return index < last_index or (index == last_index and response != last_response)


def compare_sequence(ours: Side, theirs: Side, requests: Iterable[Request]) -> Iterator[tuple[str, str]]:
    """Yields the kind and description of each difference."""
    reads: dict[str, tuple[Json, int]] = {}
    for number, request in enumerate(requests):
        (our, index), (their, _) = ours.run(request), theirs.run(request)
        found = {} if is_accepted(request.path, our, their) else dict(differences(our, their))
        if index and request.path != "event/list" and has_wrong_index(reads, request, our, index):
            found["index"] = f"ours:   {index}"
        endpoint = "kv" if request.path.startswith("kv/") else "/".join(request.path.split("/")[:2])
        for field, values in found.items():
            yield f"{request.method} {endpoint}: {field}", f"step {number}: {str(request)[:1000]}\n  {values}"


def compare_outputs(ours: Side, theirs: Side) -> None:
    """Waits until the check outputs in our catalog match those of the Consul agent."""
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
                # Stop at the first difference in a random sequence, since it may cause later ones.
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
