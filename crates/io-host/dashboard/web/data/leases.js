// Reads one page of leases, and the queues of the locks and elections that they take part in.

import { overlap, prefixRange } from "../lib/bytes.js";
import { Code } from "./api.js";
import { isEverything } from "./rights.js";

export const PAGE_LEASES = 20;
/** A longer list of leases is read only when the user asks. */
const RELISTED_MAX = 1000;
/** A search for leases by their keys reads this many keys, in at most this many ranges. */
const SEARCH = { keys: 500, ranges: 8 };
/** The server sorts a whole queue to find its head, so a longer one is not asked for. */
const QUEUE_SORTED_MAX = 10_000;
const QUEUE_SHOWN = 20;
const VALUE_BYTES_KEPT = 256;

/** Reads the leases of one keyspace. It remembers what is costly or was refused. */
export class LeaseReader {
  #list;
  #refused = new Set();
  #values = new Map();

  /** With a prefix, or without the right to read all keys, leases are found by the keys that they have. */
  constructor(readable, prefix) {
    this.isSearch = prefix !== "" || !isEverything(readable);
    this.ranges = readable.map((it) => overlap(it, prefixRange(prefix))).filter(Boolean);
  }

  /** Makes the next read list the leases again. */
  forgetList() {
    this.#list = undefined;
  }

  /** Reads the leases from position `first` on. */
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

  /** Returns undefined for a call that the user has no right to, and does not repeat that call. */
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

/** The key of a place in a queue is the name of the lock, a slash, and the lease in hexadecimal. */
function lockName(key, lease) {
  const suffix = `/${BigInt(lease).toString(16)}`;
  return key.endsWith(suffix) ? key.slice(0, -suffix.length) : null;
}

/** Orders decimal strings by their value. */
function compareNumbers(a, b) {
  return a.length - b.length || (a < b ? -1 : Number(a > b));
}
