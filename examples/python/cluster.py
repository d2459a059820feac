"""The connection and retry code that the examples share."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from typing import TypeVar

import aetcd

T = TypeVar("T")

REQUEST_TIMEOUT_SECONDS = 2


def connect(metadata: dict[str, str] | None = None) -> aetcd.Client:
    """Returns a client for the members in TRIMARAN_ENDPOINTS, which sends `metadata` with every call."""
    endpoints = os.environ.get("TRIMARAN_ENDPOINTS", "127.0.0.1:2379,127.0.0.1:22379,127.0.0.1:32379")
    # aetcd joins one host and one port into a gRPC target. gRPC's `ipv4:` scheme accepts a list of
    # addresses there, and fails over between them.
    host, _, port = f"ipv4:{endpoints}".rpartition(":")
    # Pings detect a member that hangs without closing its connections.
    options = {"grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 5_000}
    client = aetcd.Client(host, int(port), timeout=REQUEST_TIMEOUT_SECONDS, options=options)
    client.metadata = tuple((metadata or {}).items())
    return client


# Timeouts, and the errors caused by a failed member or an election. gRPC can report a
# connection that breaks during a call as an internal error.
TRANSIENT = (
    aetcd.ConnectionFailedError,
    aetcd.ConnectionTimeoutError,
    aetcd.InternalError,
    aetcd.WatchTimeoutError,
)


async def retry(request: Callable[[], Awaitable[T]]) -> T:
    """Repeats a request while it fails with a transient error, up to 20 times.

    A write that failed in this way may still have been applied, so the request must be safe to repeat.
    """
    for _ in range(19):
        try:
            return await request()
        except TRANSIENT:
            await asyncio.sleep(0.5)
    return await request()
