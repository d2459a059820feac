"""A lock with a fencing token, for lock.py and election.py.

aetcd's own lock has no token and does not renew its lease. This one uses the same queue of keys as
the etcd clients for other languages, so it also excludes programs that use those.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass

import aetcd

from cluster import TRANSIENT, retry

TTL_SECONDS = 10


class LockLost(Exception):
    """The lease has expired, or could not be renewed in time."""


@dataclass
class Lock:
    key: bytes
    # The fencing token, which is the revision at which `key` was created.
    token: int


@contextlib.asynccontextmanager
async def hold(client: aetcd.Client, name: str, value: str = "") -> AsyncIterator[Lock]:
    """Waits for a lock and holds it during the block. Cancels the block and raises LockLost if the lease is lost."""
    lease = await retry(lambda: client.lease(TTL_SECONDS))
    try:
        # This timeout tracks the expiry of the lease. Every renewal postpones it.
        async with asyncio.timeout(TTL_SECONDS) as expiry:
            renewals = asyncio.create_task(_renew(lease, expiry))
            try:
                yield await _acquire(client, f"{name}/".encode(), value.encode(), lease)
            finally:
                renewals.cancel()
    except TimeoutError:
        if expiry.expired():
            raise LockLost from None
        raise
    finally:
        # Revoking the lease releases the lock. If this fails, the lease expires after its TTL.
        with contextlib.suppress(aetcd.ClientError):
            await lease.revoke()


async def _renew(lease: aetcd.Lease, expiry: asyncio.Timeout) -> None:
    while True:
        await asyncio.sleep(TTL_SECONDS / 5)
        sent = asyncio.get_running_loop().time()
        # Keep trying after any error, because `expiry` ends the block if no renewal succeeds in time.
        with contextlib.suppress(aetcd.ClientError):
            # aetcd returns None if the stream ends without a response.
            renewal = await lease.refresh()
            if renewal is not None and not expiry.expired():
                # The TTL is 0 if the lease no longer exists.
                expiry.reschedule(sent + renewal.TTL)


async def _acquire(client: aetcd.Client, prefix: bytes, value: bytes, lease: aetcd.Lease) -> Lock:
    """Adds a key to the queue, and waits until it is the oldest one."""
    key = prefix + f"{lease.id:x}".encode()
    # Repeating this put is harmless, because it does not change the key's create revision.
    await retry(lambda: client.put(key, value, lease=lease))
    while True:
        queue = await retry(lambda: client.get_prefix(prefix, sort_order="ascend", sort_target="create"))
        keys = [kv.key for kv in queue]
        if key not in keys:
            raise LockLost
        if keys[0] == key:
            return Lock(key, queue[0].create_revision)
        # Watch only the previous key, so that a release wakes a single waiter. If the watch
        # fails, read the queue again.
        previous = keys[keys.index(key) - 1]
        with contextlib.suppress(*TRANSIENT, aetcd.RevisionCompactedError):
            watch = await client.watch(previous, start_revision=queue.header.revision + 1)
            try:
                await anext(aiter(watch))
            finally:
                await watch.cancel()
