"""Reads lines of the form "CUSTOMER ORDER", and records each order exactly once in the sharded keyspace "shop".

At the end of its input, it prints each customer's order count.
"""

import asyncio
import sys

import aetcd

from cluster import connect, retry


# ANCHOR: shards
async def main() -> None:
    async with connect({"trimaran-keyspace": "shop"}) as client:
        while line := await asyncio.to_thread(sys.stdin.readline):
            customer, order = line.split()
            await record(client, customer, order)
            print("recorded", customer, order)

        # This range spans all shards, so it is not a snapshot of a single point in time.
        for kv in await retry(lambda: client.get_prefix(b"customers/")):
            if kv.key.endswith(b"/count"):
                print(f"{kv.key.decode()}={kv.value.decode()}")


async def record(client: aetcd.Client, customer: str, order: str) -> None:
    """Stores an order and increments the customer's count, unless the order already exists."""
    # Both keys start with customers/CUSTOMER/, so they are in the same shard.
    order_key = f"customers/{customer}/orders/{order}".encode()
    count_key = f"customers/{customer}/count".encode()
    txn = client.transactions
    while True:
        current = await retry(lambda: client.get(count_key))
        # A missing key compares equal to revision 0.
        count, revision = (int(current.value), current.mod_revision) if current else (0, 0)
        # This is safe to retry: once an attempt has been applied, the conditions are false.
        succeeded, responses = await retry(
            lambda: client.transaction(
                compare=[txn.create(order_key) == 0, txn.mod(count_key) == revision],
                success=[txn.put(order_key, b"placed"), txn.put(count_key, str(count + 1).encode())],
                failure=[txn.get(order_key)],
            )
        )
        if succeeded or responses[0]:
            return
        # Another client changed the count first, so read it again.
    # ANCHOR_END: shards


if __name__ == "__main__":
    asyncio.run(main())
