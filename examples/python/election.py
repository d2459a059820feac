"""Campaigns under the name given as its argument.

While it is the leader, it updates the key "scheduler-status" once a second. Ctrl-C makes it resign.
"""

import asyncio
import contextlib
import sys

import aetcd

from cluster import connect, retry
from fenced_lock import Lock, LockLost, hold


# ANCHOR: election
async def main(name: str) -> None:
    async with connect() as client:
        # Campaign again, with a new lease, whenever a campaign or a term ends.
        while True:
            try:
                # An election is a lock whose holder publishes a value. `hold` cancels the work
                # if the lease is lost, and resigns when the block ends.
                async with hold(client, "scheduler", value=name) as leadership:
                    await lead(client, name, leadership)
            except (LockLost, aetcd.ClientError) as error:
                print("not the leader:", repr(error))
                await asyncio.sleep(1)


async def lead(client: aetcd.Client, name: str, leadership: Lock) -> None:
    print("elected with token", leadership.token)
    # A leader may have been replaced without knowing it yet, so every write checks the token.
    leading = client.transactions.create(leadership.key) == leadership.token
    update = client.transactions.put(b"scheduler-status", f"{name} {leadership.token}".encode())
    while True:
        succeeded, _ = await retry(lambda: client.transaction([leading], success=[update], failure=[]))
        if not succeeded:
            raise LockLost
        await asyncio.sleep(1)
    # ANCHOR_END: election


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: election.py NAME")
    with contextlib.suppress(KeyboardInterrupt):
        asyncio.run(main(sys.argv[1]))
