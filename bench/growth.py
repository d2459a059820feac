#!/usr/bin/env python3
"""Checks for memory leaks by repeatedly creating and deleting objects while tracking the allocator's live bytes.

Usage: bench/growth.py PROGRAM [MINUTES [ROUNDS_PER_SECOND [API]...]]

PROGRAM must be built with the jemalloc feature. Each API gets its own three-node cluster. etcd clients connect through
a proxy, and Consul clients through an agent. Names are never reused, and half of the sessions are left to expire.
"""

import base64
import http.client
import itertools
import json
import re
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, closing
from pathlib import Path

VALUE = b"v" * 4000
PERIODS = 8


def call(port, method, path, body=None):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body)
        response = connection.getresponse()
        content = response.read()
    if response.status != 200:
        raise OSError(f"{path}: {response.status}")
    return content


def use_etcd(port, number):
    def etcd(path, **fields):
        return json.loads(call(port, "POST", f"/v3/{path}", fields))

    key = base64.b64encode(b"key-%d" % number).decode()
    lease = etcd("lease/grant", TTL=5)["ID"]
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as watch:
        watch.request("POST", "/v3/watch", json.dumps({"create_request": {"key": key}}))
        events = watch.getresponse()
        events.readline()
        revision = etcd("kv/put", key=key, value=base64.b64encode(VALUE).decode(), lease=lease)["header"]["revision"]
        events.readline()
    etcd("kv/range", key=key)
    if number % 2:
        etcd("lease/revoke", ID=lease)
    if number % 50 == 0:
        etcd("kv/compaction", revision=revision)


def use_zookeeper(port, number):
    def sized(data):
        return struct.pack(">i", len(data)) + data

    with socket.create_connection(("127.0.0.1", port), timeout=10) as connection:
        replies = connection.makefile("rb")

        def send(packet):
            connection.sendall(sized(packet))
            while (reply := replies.read(struct.unpack(">i", replies.read(4))[0]))[:4] == b"\xff" * 4:
                pass  # Skip watch events.
            return reply

        def request(kind, body=b""):
            return struct.unpack(">iqi", send(struct.pack(">ii", 1, kind) + body)[:16])[2]

        create, exists, set_data, close = 1, 3, 5, -11
        path = sized(b"/member-%d" % number)
        open_acl = struct.pack(">ii", 1, 31) + sized(b"world") + sized(b"anyone")
        send(struct.pack(">iqiq", 0, 0, 4000, 0) + sized(bytes(16)))
        request(exists, sized(b"/never-%d" % number) + b"\x01")
        request(exists, path + b"\x01")
        if request(create, path + sized(VALUE) + open_acl + struct.pack(">i", 1)):
            raise OSError("the znode was not created")
        request(set_data, path + sized(VALUE) + struct.pack(">i", -1))
        if number % 2:
            request(close)


def use_consul(port, dns_port, number):
    name = f"web-{number}"
    call(port, "PUT", "/v1/agent/service/register", {"Name": name, "Check": {"TTL": "5s", "Status": "passing"}})
    call(port, "GET", f"/v1/health/service/{name}?index=1&wait=10ms")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as dns:
        dns.settimeout(10)
        labels = b"".join(bytes([len(it)]) + it.encode() for it in (name, "service", "consul", ""))
        dns.sendto(struct.pack(">6H", 1, 0, 1, 0, 0, 0) + labels + struct.pack(">2H", 1, 1), ("127.0.0.1", dns_port))
        dns.recv(512)
    session = json.loads(call(port, "PUT", "/v1/session/create", {"TTL": "10s", "Behavior": "delete"}))["ID"]
    call(port, "PUT", f"/v1/kv/lock/{number}?acquire={session}", VALUE)
    if number % 2:
        call(port, "PUT", f"/v1/session/destroy/{session}")
    call(port, "PUT", f"/v1/agent/service/deregister/{name}")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def start_all(program, directory, stack):
    """Starts all processes. Returns the workload function for each API, and the metrics port of each process."""

    def launch(line):
        process = subprocess.Popen([program, *line.split()], cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        stack.callback(process.wait)
        stack.callback(process.terminate)

    observed = {}
    zookeeper = free_port()
    for api in ("etcd", "ZooKeeper", "Consul"):
        peers = {f"n{it}": f"http://127.0.0.1:{free_port()}" for it in (1, 2, 3)}
        members = ",".join(f"{name}={url}" for name, url in peers.items())
        for name, url in peers.items():
            port = observed[f"{api}, {name}"] = free_port()
            extra = {
                ("ZooKeeper", "n1"): f"--listen-zookeeper-urls=tcp://127.0.0.1:{zookeeper}",
                ("Consul", "n1"): f"--listen-consul-urls=http://127.0.0.1:{free_port()}",
            }
            # Use small checkpoints and a small cache, so that memory usage reaches a steady state quickly.
            launch(
                f"server --name={name} --data-dir={api}-{name} --listen-client-urls=http://127.0.0.1:{port} "
                f"--listen-peer-urls={url} --initial-cluster={members} --checkpoint-bytes=1048576 --cache-bytes=1048576 "
                + extra.get((api, name), "")
            )
    proxy = observed["etcd, proxy"] = free_port()
    agent = observed["Consul, agent"] = free_port()
    dns = free_port()
    launch(f"proxy --listen=127.0.0.1:{proxy} --endpoints=127.0.0.1:{observed['etcd, n1']}")
    launch(
        f"agent --name=host --data-dir=agent --join=127.0.0.1:{observed['Consul, n1']} "
        f"--listen-consul-urls=http://127.0.0.1:{agent} --listen-dns-urls=dns://127.0.0.1:{dns}"
    )
    work = {
        "etcd": lambda number: use_etcd(proxy, number),
        "ZooKeeper": lambda number: use_zookeeper(zookeeper, number),
        "Consul": lambda number: use_consul(agent, dns, number),
    }
    return work, observed


def main(program, minutes="20", rate="20", *apis):
    samples = defaultdict(list)
    rounds = Counter()
    end = time.monotonic() + float(minutes) * 60

    def repeat(api, work):
        for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(1)):
            began = time.monotonic()
            try:
                work(number)
                rounds[api] += 1
            except (OSError, KeyError, ValueError, struct.error, http.client.HTTPException):
                rounds[f"{api}, failed"] += 1
            time.sleep(max(0, began + 1 / float(rate) - time.monotonic()))

    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        work, observed = start_all(Path(program).resolve(), directory, stack)
        for api in apis or work:
            threading.Thread(target=repeat, args=(api, work[api]), daemon=True).start()
        while time.monotonic() < end:
            time.sleep(5)
            for name, port in observed.items():
                page = call(port, "GET", "/metrics").decode()
                samples[name].append(int(re.search(r"^trimaran_\w*allocated_bytes (\d+)", page, re.M)[1]))
            print(f"\r{end - time.monotonic():.0f} s left; rounds: {dict(rounds)} ", end="", file=sys.stderr)
    print(f"\n\nRounds: {dict(rounds)}\nLive MB, the median of each of {PERIODS} periods:")
    for name, values in sorted(samples.items()):
        periods = (values[len(values) * it // PERIODS : len(values) * (it + 1) // PERIODS] for it in range(PERIODS))
        print(f"{name:16}", *(f"{statistics.median(it) / 1e6:7.2f}" for it in periods))
    if any(rounds[api] <= rounds[f"{api}, failed"] for api in apis or work):
        return "Most rounds failed for at least one API, so these results are not meaningful."


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if sys.argv[1:] else __doc__)
