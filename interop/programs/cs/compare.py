"""Sends the same random requests to our cluster and to a real Consul, and lists the differences in the responses."""

from __future__ import annotations

import bisect
import collections
import http.client
import json
import re
import urllib.parse
from collections.abc import Iterator
from typing import Any

from harness import check, step, wait_for

from .generate import HOST, MALFORMED, MIXED, NODES, Generator, Index, Json, Request
from .servers import Servers, call, start_real_consul

SEQUENCES, STEPS = 30, 150
HEADERS = ("X-Consul-Index", "X-Consul-KnownLeader", "X-Consul-LastContact", "X-Consul-ContentHash", "Allow")
# The parts of error texts that clients look for.
READ_BY_CLIENTS = re.compile("^invalid session|^Invalid Session TTL|^Session id|too large|No path to datacenter")
MARK = Request("PUT", "txn")


class Side:
    """A connection to one of the compared servers. It replaces ids and indexes by what both servers have in common."""

    def __init__(self, address: str) -> None:
        self.connection = http.client.HTTPConnection(address, timeout=60)
        self.ids: dict[str, str] = {}
        self.sessions = 0
        # An index from between each write and the next.
        self.marks: list[int] = []
        self.mark()

    def send(self, request: Request) -> tuple[http.client.HTTPResponse, Any]:
        params = {name: self.index(it) if isinstance(it, Index) else it for name, it in request.params.items()}
        path = re.sub(r"\$\w+\$", lambda it: self.ids[it[0]], request.path)
        params = {name: self.ids.get(str(it), it) for name, it in params.items()}
        body = request.body
        if not isinstance(body, bytes):
            body = re.sub(r"\$\w+\$", lambda it: self.ids[it[0]], json.dumps(body, default=self.index)).encode()
        target = f"/v1/{urllib.parse.quote(path)}?{urllib.parse.urlencode(params, doseq=True)}"
        self.connection.request(request.method, target, body)
        response = self.connection.getresponse()
        text = response.read().decode(errors="backslashreplace")
        return response, json.loads(text) if response.getheader("Content-Type") == "application/json" else text

    def get(self, path: str) -> Any:
        return self.send(Request("GET", path))[1]

    def index(self, index: Index) -> int:
        results = self.send(Request("PUT", "txn", body=[index.get]))[1]["Results"] or []
        return index.offset + sum(row["ModifyIndex"] for result in results for row in result.values())

    def mark(self) -> None:
        op = {"Verb": "set", "Key": "compare-mark", "Flags": len(self.marks)}
        self.marks.append(self.send(Request("PUT", "txn", body=[{"KV": op}]))[1]["Results"][0]["KV"]["ModifyIndex"])

    def write_at(self, index: int) -> str:
        """The write that has made this index."""
        return f"write {bisect.bisect(self.marks, index)}" if index else "0"

    def run(self, request: Request) -> Json:
        if "stale" in request.params:
            # A linearizable read lets the member catch up.
            self.get("kv/compare-mark")
        response, body = self.send(request)
        self.last = str(body)
        if response.status == 200 and request.path == "session/create":
            self.ids[f"$session{self.sessions}$"], self.sessions = body["ID"], self.sessions + 1
        if response.status == 200 and request.path.startswith("event/fire"):
            self.ids[f"$event{len(self.marks)}$"] = body["ID"]
            wait_for("the event", lambda: body["ID"] in str(self.get("event/list")))
        if request.method != "GET":
            self.mark()
        index = int(response.getheader("X-Consul-Index", 0))
        headers = {name: True for name in HEADERS if response.getheader(name)}
        if request.path.startswith("kv/") and request.method == "GET" and response.status == 200:
            headers["X-Consul-Index"] = self.write_at(index)
        if request.path == "event/list" and body:
            last = int(body[-1]["ID"].replace("-", ""), 16)
            headers["X-Consul-Index"] = index == last >> 64 ^ last % (1 << 64)
        if isinstance(body, str) and response.status != 200:
            body = READ_BY_CLIENTS.findall(body)
        body = self.normalized(body)
        if request.path.startswith(("agent/health", "catalog/services")): body = unordered(body)
        return {"status": response.status, "headers": headers, "body": body, "index": index}

    def normalized(self, value: Any, field: str = "") -> Any:
        if isinstance(value, list):
            items = [self.normalized(it) for it in value if not is_about_servers(it)]
            # The order of sessions follows from their random ids.
            return sorted(items, key=lambda it: it["ID"]) if items and "LockDelay" in str(items[0]) else items
        if isinstance(value, dict):
            hidden = incomparable(value)
            return {name: self.normalized(it, name) for name, it in value.items() if name not in hidden}
        if field in ("CreateIndex", "ModifyIndex"):
            return self.write_at(value)
        return next((name for name, it in self.ids.items() if it == value), value)

    def clear(self) -> None:
        """Removes everything but keys and events, whose names belong to one sequence."""
        paths = [f"session/destroy/{it['ID']}" for it in self.get("session/list")]
        paths += [f"agent/service/deregister/{it}" for it in self.get("agent/services")]
        paths += [f"agent/check/deregister/{it}" for it in self.get("agent/checks")]
        for path in paths:
            self.send(Request("PUT", path))
        for node in NODES:
            self.send(Request("PUT", "catalog/deregister", body={"Node": node}))
        self.connection.close()


def unordered(value):
    if isinstance(value, dict):
        return {name: unordered(it) for name, it in value.items()}
    key = lambda it: it if isinstance(it, str) else it.get("CheckID") or it["Service"]["ID"]
    return sorted(map(unordered, value), key=key) if isinstance(value, list) else value


def is_about_servers(item: Any) -> bool:
    """Our members are three further nodes, while Consul's server is on `HOST`."""
    return isinstance(item, dict) and (item.get("Node") in ("n1", "n2", "n3") or item.get("Service") == "consul")


def incomparable(row: Json) -> set[str]:
    """The fields of an object that are left out on both sides."""
    hidden = {"consul", "ContentHash", "What", "LTime"}
    if row.get("Node") == HOST and "Address" in row:
        hidden |= {"ID", "TaggedAddresses", "Meta", "NodeMeta"}
    if str(row.get("Key")).endswith(MIXED):
        hidden.add("LockIndex")
    return hidden


def differences(ours: Any, theirs: Any, field: str = "") -> Iterator[str]:
    """Names the fields that differ."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in ["status"] if ours.get("status") != theirs.get("status") else {**ours, **theirs}:
            yield from differences(ours.get(key), theirs.get(key), key if key[0].isupper() or not field else field)
    elif isinstance(ours, list) and isinstance(theirs, list) and len(ours) == len(theirs):
        for pair in zip(ours, theirs):
            yield from differences(*pair, field)
    elif ours != theirs and not (theirs is None and ours in ("", [], {})):
        yield (f"status {ours} for {theirs}" if field == "status" else field), f"{ours!r} for {theirs!r}"


def has_failed(response: Json) -> bool:
    return response["status"] != 200 or response["body"] is False


def compare_sequence(requests: Generator | list[Request], addresses: list[str]) -> Iterator[tuple[str, str]]:
    """Yields the kind and the description of each difference. Ends early when the two states have diverged."""
    sides = [Side(address) for address in addresses]
    for number in range(STEPS if isinstance(requests, Generator) else len(requests)):
        request = requests.request() if isinstance(requests, Generator) else requests[number]
        ours, theirs = (side.run(request) for side in sides)
        ours.pop("index"), theirs.pop("index")
        fields = sorted(set(differences(ours, theirs)))
        name = "/".join(request.path.split("/")[: 1 if request.path.startswith("kv") else 3 if request.path.startswith("agent") else 2])
        if isinstance(requests, list):
            if fields: print("M", str(tuple(request))[:160], fields, sides[0].last[:70], "|", sides[1].last[:90])
            continue
        requests.sessions = sides[1].sessions
        for field, what in fields:
            yield f"{name}: {field}", f"{what[:250]} @ {requests.root}{number}: {tuple(request)[1:]} {sides[0].last[:130] if 'status' in field else ''} | {sides[1].last[:130] if 'status' in field else ''}"
        if request.method != "GET" and has_failed(ours) != has_failed(theirs) and not "deregister" in name:
            break
    for side in sides:
        side.clear()


def compare(our_addresses: list[str], their_address: str) -> None:
    found = collections.defaultdict(list)
    for seed in range(SEQUENCES + 1):
        requests = Generator(seed) if seed < SEQUENCES else MALFORMED
        for kind, description in compare_sequence(requests, [our_addresses[seed % 3], their_address]):
            found[kind].append(description)
    for kind, descriptions in sorted(found.items()):
        print(f"{kind} ({len(descriptions)} times) {min(descriptions, key=len)}")
    check(not found, f"{len(found)} kinds of differences")


def test(servers: Servers) -> None:
    real, port, _ = start_real_consul(servers.lab, "real")
    address = f"127.0.0.1:{port}"
    # Consul's agent writes its node once more after the start. Ours is in the catalog after its first write.
    wait_for("Consul's agent", lambda: call(address, "GET", f"catalog/node/{HOST}")["Node"]["TaggedAddresses"])
    servers.put("agent/maintenance?enable=false")
    try:
        with step(f"{SEQUENCES} random sequences of {STEPS} requests have the same results on Consul"):
            compare(list(servers.http.values()), address)
    finally:
        real.kill()
