// An etcd API client for a single keyspace, which also estimates the load that its requests put on the node.

import { NO_END, keyRange } from "../lib/bytes.js";
import { exchange } from "./api.js";
import { cluster } from "./cluster.js";

/**
 * A key-value pair. Revisions and lease IDs are 64-bit integers, so they are kept as decimal strings.
 *
 * @typedef {{key: string, value: string, created: string, modified: string, version: string, lease: ?string}} Pair
 */

/** Falls back to eventual reads, so that keys can still be shown (marked as stale) when there is no quorum. */
const CONSISTENCY = "linearizable<1s,eventual";
/** The response size, and the number of shards in a range request, that cost about as much as one extra request. */
const BYTES_PER_CALL = 16_384;
const SHARDS_PER_CALL = 4;
const PAIRS_PER_CALL_MAX = 20_000;

/** Converts a range to the API's wire format. */
export function wireRange({ start, end }) {
  if (start && end === keyRange(start).end) return { key: btoa(start) };
  return { key: btoa(start || "\0"), range_end: btoa(end === NO_END ? "\0" : end) };
}

/** @returns {Pair} */
export function toPair(kv) {
  const { create_revision: created, mod_revision: modified, version, lease = null } = kv;
  return { key: atob(kv.key), value: atob(kv.value ?? ""), created, modified, version, lease };
}

/** Formats a lease ID as the CLI does. */
export function leaseName(id) {
  return BigInt(id).toString(16).padStart(16, "0");
}

/** A client that tracks the cost of a single task. */
export class Etcd {
  /** The estimated load on the node so far, measured in small requests. */
  cost = 0;
  /** True if any read was served without a leader. */
  mayBeStale = false;

  constructor(keyspace) {
    this.keyspace = keyspace;
    this.shards = cluster.value.keyspaces.find((it) => it.name === keyspace)?.shards.length ?? 1;
  }

  /** Sends a request to the JSON gateway. */
  async call(method, request, headers) {
    const options = { headers: { "trimaran-keyspace": this.keyspace, ...headers } };
    const response = await exchange(`v3/${method}`, request, options);
    this.cost += 1 + response.length / BYTES_PER_CALL;
    this.mayBeStale ||= response.headers.get("trimaran-consistency") === "eventual";
    return response.json;
  }

  /** Adds the cost of a request that fans out to every shard. */
  countAllShards() {
    this.cost += (this.shards - 1) / SHARDS_PER_CALL;
  }

  /**
   * Returns the number of keys to request at a time. Each shard returns a full batch, so more shards need smaller
   * batches.
   */
  batch(wanted) {
    return Math.min(wanted, Math.ceil(PAIRS_PER_CALL_MAX / this.shards));
  }

  /** Reads a range. `options` are fields of etcd's `RangeRequest`. */
  async range(range, options) {
    const request = { ...wireRange(range), ...options };
    if (request.range_end) this.countAllShards();
    const { kvs = [], count = 0, more } = await this.call("kv/range", request, { "trimaran-consistency": CONSISTENCY });
    return { pairs: kvs.map(toPair), count: Number(count), hasMore: Boolean(more) };
  }

  /** Reads the first `limit` keys of a range, without their values. */
  keys(range, limit, options) {
    return this.range(range, { keys_only: true, limit, ...options });
  }

  /** @returns {Promise<?Pair>} */
  async get(key, options) {
    return (await this.range(keyRange(key), options)).pairs[0] ?? null;
  }

  /**
   * Writes a key if it is unchanged since `base`, or does not exist if `base` is null. The key keeps its lease.
   *
   * @returns {Promise<{isDone: boolean, current: ?Pair}>} `current` is the key's latest state after a conflict
   */
  async swap(key, base, value) {
    const { succeeded, responses } = await this.call("kv/txn", {
      compare: [isUnchanged(key, base?.modified ?? "0")],
      success: [{ request_put: { key: btoa(key), value: btoa(value), ignore_lease: Boolean(base?.lease) } }],
      failure: [{ request_range: { key: btoa(key) } }],
    });
    const current = responses[0].response_range?.kvs?.[0];
    return { isDone: Boolean(succeeded), current: current ? toPair(current) : null };
  }

  /** Deletes the keys if none of them has changed. Returns true if they were deleted. */
  async deleteUnchanged(pairs) {
    const { succeeded } = await this.call("kv/txn", {
      compare: pairs.map((it) => isUnchanged(it.key, it.modified)),
      success: pairs.map((it) => ({ request_delete_range: { key: btoa(it.key) } })),
    });
    return Boolean(succeeded);
  }

  /** Returns a lease with its keys and its TTLs in seconds, or null if it has expired or was revoked. */
  async lease(id) {
    const { TTL = 0, grantedTTL = 0, keys = [] } = await this.call("lease/timetolive", { ID: id, keys: true });
    return Number(TTL) < 0 ? null : { id, left: Number(TTL), granted: Number(grantedTTL), keys: keys.map(atob) };
  }
}

function isUnchanged(key, modified) {
  return { key: btoa(key), target: "MOD", result: "EQUAL", mod_revision: modified };
}
