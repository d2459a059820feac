"""Measures put throughput on three nodes while two callers send the largest allowed certificate chains.

Usage: chains.py TRIMARAN [SECONDS]

Fails if any put fails or the leader changes. The chain is valid, and uses P-521 keys and padding. Requires openssl.
"""

import contextlib
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import urlopen

TRIMARAN = os.path.abspath(sys.argv[1])
SECONDS = sys.argv[2] if len(sys.argv) > 2 else "20"
NODES = [21210, 21220, 21230]  # Client ports. Each node uses the next two ports for peers and metrics.
CALLERS = ["127.0.0.2", "127.0.0.3"]
CONNECTIONS = 4  # Concurrent connections from each caller to each port.


def issue(name, issuer, curve, extensions):
    signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else ""
    line = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:{curve} -nodes -subj /CN={name}"
    line += f" -keyout {name}.key -out {name}.crt {signer} {extensions}"
    subprocess.run(line.split(), check=True, capture_output=True)
    return Path(f"{name}.crt").read_text()


def largest_chain():
    """Issues all certificates and returns the TLS context for the callers."""
    leaf = "-addext basicConstraints=CA:FALSE"
    issue("ca0", None, "P-256", "")
    issue("node", "ca0", "P-256", f"{leaf} -addext subjectAltName=IP:127.0.0.1")
    chain = [issue(f"ca{n + 1}", f"ca{n}", "P-521", "-addext nsComment=" + "x" * 7340) for n in range(4)]
    chain.append(issue("caller", "ca4", "P-256", leaf))
    size = sum(len(ssl.PEM_cert_to_DER_cert(it)) for it in chain)
    assert 31_000 < size <= 32_000, size
    Path("caller.crt").write_text("".join(reversed(chain)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations("ca0.crt")
    context.load_cert_chain("caller.crt", "caller.key")
    # In TLS 1.2, the handshake only completes after the server has accepted the chain.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    return context


def start(port):
    cluster = ",".join(f"n{it}=https://127.0.0.1:{it + 1}" for it in NODES)
    line = f"""server --name n{port} --data-dir n{port} --initial-cluster {cluster} --log-level error
        --listen-client-urls https://127.0.0.1:{port} --listen-peer-urls https://127.0.0.1:{port + 1}
        --listen-metrics-urls http://127.0.0.1:{port + 2}
        --cert-file node.crt --key-file node.key --trusted-ca-file ca0.crt
        --peer-cert-file node.crt --peer-key-file node.key --peer-trusted-ca-file ca0.crt"""
    return subprocess.Popen([TRIMARAN, *line.split()], stdout=subprocess.DEVNULL)


def client(line):
    line += " --cacert ca0.crt --cert node.crt --key node.key --endpoints "
    line += ",".join(f"https://127.0.0.1:{it}" for it in NODES)
    return subprocess.check_output([TRIMARAN, *line.split()])


def leader_changes():
    pages = (urlopen(f"http://127.0.0.1:{it + 2}/metrics").read().decode() for it in NODES)
    return sum(int(re.search(r"^etcd_server_leader_changes_seen_total (\d+)", it, re.M)[1]) for it in pages)


def send_chains(context, caller, port, done):
    accepted = 0
    while not done.is_set():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 10, (caller, 0)) as plain:
            context.wrap_socket(plain, server_hostname="127.0.0.1").close()
            accepted += 1
    return accepted


def measure(context, callers):
    before = leader_changes()
    done = threading.Event()
    ports = [node + offset for node in NODES for offset in (0, 1)] * CONNECTIONS
    with ThreadPoolExecutor(len(CALLERS) * len(ports)) as pool:
        senders = [pool.submit(send_chains, context, it, port, done) for it in callers for port in ports]
        try:
            puts = json.loads(client(f"bench put --clients 16 --keys 100 --seconds {SECONDS} -w json"))
        finally:
            done.set()
    chains = sum(it.result() for it in senders)
    changes = leader_changes() - before
    print(f"{len(callers)} callers, {chains} chains: {puts['per_second']} puts/s, {puts['latency_us']} us,", end=" ")
    print(f"{puts['errors']} errors, {changes} leader changes")
    assert not puts["errors"] and not changes and (chains or not callers)


with contextlib.ExitStack() as stack:
    os.chdir(stack.enter_context(tempfile.TemporaryDirectory()))
    chain_context = largest_chain()
    for client_port in NODES:
        stack.callback(stack.enter_context(start(client_port)).kill)
    client("status --wait")
    measure(chain_context, [])
    measure(chain_context, CALLERS)
