"""Opens COUNT TLS connections as fast as possible and keeps them open: burst.py HOST:PORT COUNT CA CERT KEY."""

import socket
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor

address, count, ca, cert, key = sys.argv[1:]
host, port = address.rsplit(":", 1)
context = ssl.create_default_context(cafile=ca)
context.load_cert_chain(cert, key)
context.set_alpn_protocols(["h2"])


def connect(_):
    try:
        connection = socket.create_connection((host, int(port)), timeout=30)
        return context.wrap_socket(connection, server_hostname=host)
    except OSError as why:
        return why


begun = time.monotonic()
with ThreadPoolExecutor(32) as pool:
    opened = list(pool.map(connect, range(int(count))))
failed = [it for it in opened if isinstance(it, OSError)]
print(f"{len(opened) - len(failed)} in {time.monotonic() - begun:.1f} s", *map(repr, failed[:1]))
