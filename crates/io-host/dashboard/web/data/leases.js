// Reads one page of leases, along with the queues of the locks and elections that use them.

import { overlap, prefixRange } from "../lib/bytes.js";
import { Code } from "./api.js";
import { isEverything } from "./rights.js";

export const PAGE_LEASES = 20;
/** Lease lists longer than this are only reloaded on request. */
const RELISTED_MAX = 1000;
/** The maximum number of keys per range, and of ranges, to scan when finding leases through their keys. */
const SEARCH = { keys: 500, ranges: 8 };
/** The longest queue to fetch in order. The server has to sort the entire queue to find its head. */
const QUEUE_SORTED_MAX = 10_000;
const QUEUE_SHOWN = 20;
const VALUE_BYTES_KEPT = 256;

/** Reads the leases in a keyspace. Caches expensive results, and remembers which requests were denied. */
export class LeaseReader {
  #list;
  #refused = new Set();
  #values = new Map();

  /** If there is a prefix or the user cannot read all keys, leases are found through their attached keys. */
  constructor(readable, prefix) {
    this.isSearch = prefix !== "" || !isEverything(readable);
    this.ranges = readable.map((it) => overlap(it, prefixRange(prefix))).filter(Boolean);
  }

  /** Clears the cached lease list, so that the next read reloads it. */
  forgetList() {
    this.#list = undefined;
  }

  /** Reads one page of leases, starting at index `first`. */
  async read(etcd, first) {
    if (!(this.#list?.ids.length > RELISTED_MAX)) this.#list = await this.#readList(etcd);
    const { ids, isPartial } = this.#list;
    const leases = new Map();
    for (const id of ids.slice(first, first + PAGE_LEASES)) leases.set(id, await this.#lease(etcd, id));
    const shown = [...leases.values()].filter(Boolean);
    const names = new Set(shown.flatMap((it) => it.keys.map((key) => lockName(key, it.id))).filter(Boolean));
    const locks = [];
    for (const name of [...names].sort().slice(0, PAGE_LEASES)) locks.push(await this.#lock(etcd, name, leases));
    this.#values = new Map(locks.filter((it) => it?.holder).map((it) => [it.holder.modified + it.name, it.value]));
    const isListOld = ids.length > RELISTED_MAX;
    return { total: ids.length, isPartial, isListOld, leases: shown, locks: locks.filter(Boolean) };
  }

  async #readList(etcd) {
    if (!this.isSearch) {
      const { leases = [] } = await etcd.call("lease/leases", {});
      etcd.countAllShards();
      return { ids: leases.map((it) => it.ID).sort(compareNumbers) };
    }
    const ids = new Set();
    let isPartial = this.ranges.length > SEARCH.ranges;
    for (const range of this.ranges.slice(0, SEARCH.ranges)) {
      const { pairs, hasMore } = await etcd.keys(range, etcd.batch(SEARCH.keys));
      pairs.filter((it) => it.lease).forEach((it) => ids.add(it.lease));
      isPartial ||= hasMore;
    }
    return { ids: [...ids].sort(compareNumbers), isPartial };
  }

  async #lease(etcd, id) {
    const lease = await this.#unlessRefused(`lease ${id}`, () => etcd.lease(id));
    return lease === undefined ? { id, keys: [], isRefused: true } : lease;
  }

  async #lock(etcd, name, leases) {
    const range = prefixRange(`${name}/`);
    let queue = await this.#unlessRefused(`lock ${name}`, () => etcd.keys(range, etcd.batch(QUEUE_SHOWN)));
    if (!queue?.count) return null;
    if (queue.count > QUEUE_SORTED_MAX) return { name, waiting: queue.count - 1, waiters: [] };
    if (queue.hasMore) {
      queue = await etcd.keys(range, QUEUE_SHOWN, { sort_target: "CREATE", sort_order: "ASCEND" });
      etcd.cost += queue.count / 100;
    }
    const [holder, ...waiters] = queue.pairs.sort((a, b) => compareNumbers(a.created, b.created));
    if (!holder) return null;
    const lease = holder.lease && (leases.get(holder.lease) ?? (await this.#lease(etcd, holder.lease)));
    const value = this.#values.get(holder.modified + name)
      ?? (await etcd.get(holder.key))?.value.slice(0, VALUE_BYTES_KEPT) ?? "";
    return { name, holder, lease, value, waiters, waiting: queue.count - 1 };
  }

  /** Returns undefined if the request is denied, and does not retry it. */
  async #unlessRefused(what, call) {
    try {
      return this.#refused.has(what) ? undefined : await call();
    } catch (error) {
      if (error.code !== Code.DENIED) throw error;
      this.#refused.add(what);
      return undefined;
    }
  }
}

/** Extracts the lock name from a queue key, which has the form `NAME/LEASE` with the lease ID in hex. */
function lockName(key, lease) {
  const suffix = `/${BigInt(lease).toString(16)}`;
  return key.endsWith(suffix) ? key.slice(0, -suffix.length) : null;
}

/** Compares decimal strings numerically. */
function compareNumbers(a, b) {
  return a.length - b.length || (a < b ? -1 : Number(a > b));
}
