// Calls etcd's API in one keyspace, and estimates what the calls cost the node.

import { NO_END, keyRange } from "../lib/bytes.js";
import { exchange } from "./api.js";
import { cluster } from "./cluster.js";

/**
 * A key. Revisions and lease ids have 64 bits, so they stay decimal strings.
 *
 * @typedef {{key: string, value: string, created: string, modified: string, version: string, lease: ?string}} Pair
 */

/** The page still shows keys while the majority is lost, and says that they may be old. */
const CONSISTENCY = "linearizable<1s,eventual";
/** A response of this length costs about as much as one more call, and so does a range over this many shards. */
const BYTES_PER_CALL = 16_384;
const SHARDS_PER_CALL = 4;
const PAIRS_PER_CALL_MAX = 20_000;

/** A range as the API takes it. */
export function wireRange({ start, end }) {
  if (start && end === keyRange(start).end) return { key: btoa(start) };
  return { key: btoa(start || "\0"), range_end: btoa(end === NO_END ? "\0" : end) };
}

/** @returns {Pair} */
export function toPair(kv) {
  const { create_revision: created, mod_revision: modified, version, lease = null } = kv;
  return { key: atob(kv.key), value: atob(kv.value ?? ""), created, modified, version, lease };
}

/** The id of a lease as commands print it. */
export function leaseName(id) {
  return BigInt(id).toString(16).padStart(16, "0");
}

/** The client for one piece of work. */
export class Etcd {
  /** The estimated work of the node so far, in small calls. */
  cost = 0;
  /** Whether some read was answered without a leader. */
  mayBeStale = false;

  constructor(keyspace) {
    this.keyspace = keyspace;
    this.shards = cluster.value.keyspaces.find((it) => it.name === keyspace)?.shards.length ?? 1;
  }

  /** Makes a call of the JSON gateway. */
  async call(method, request, headers) {
    const options = { headers: { "trimaran-keyspace": this.keyspace, ...headers } };
    const response = await exchange(`v3/${method}`, request, options);
    this.cost += 1 + response.length / BYTES_PER_CALL;
    this.mayBeStale ||= response.headers.get("trimaran-consistency") === "eventual";
    return response.json;
  }

  /** Adds the cost of a call that goes to every shard. */
  countAllShards() {
    this.cost += (this.shards - 1) / SHARDS_PER_CALL;
  }

  /** How many keys to ask for at a time. Every shard returns a whole batch, so many shards need a small one. */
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

  /** Reads the first keys of a range, without their values. */
  keys(range, limit, options) {
    return this.range(range, { keys_only: true, limit, ...options });
  }

  /** @returns {Promise<?Pair>} */
  async get(key, options) {
    return (await this.range(keyRange(key), options)).pairs[0] ?? null;
  }

  /**
   * Writes a key if it is still `base`, or still absent if that is null. The key keeps its lease.
   *
   * @returns {Promise<{isDone: boolean, current: ?Pair}>} after a conflict, what the key is now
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

  /** Deletes these keys if none of them has changed, and returns whether it did. */
  async deleteUnchanged(pairs) {
    const { succeeded } = await this.call("kv/txn", {
      compare: pairs.map((it) => isUnchanged(it.key, it.modified)),
      success: pairs.map((it) => ({ request_delete_range: { key: btoa(it.key) } })),
    });
    return Boolean(succeeded);
  }

  /** A lease with its keys and its times in seconds; null if it has ended. */
  async lease(id) {
    const { TTL = 0, grantedTTL = 0, keys = [] } = await this.call("lease/timetolive", { ID: id, keys: true });
    return Number(TTL) < 0 ? null : { id, left: Number(TTL), granted: Number(grantedTTL), keys: keys.map(atob) };
  }
}

function isUnchanged(key, modified) {
  return { key: btoa(key), target: "MOD", result: "EQUAL", mod_revision: modified };
}
