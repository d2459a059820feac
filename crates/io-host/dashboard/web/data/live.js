// Keeps data from a keyspace up to date, using a watch while that is cheap and polling otherwise.

import { redraw } from "../lib/dom.js";
import { Etcd } from "./etcd.js";
import { Poll } from "./poll.js";
import { unwatch, watch } from "./watch.js";

/** The delay after a load, per unit of cost. This limits the dashboard to five small requests per second. */
const REST_MS_PER_CALL = 200;
/** Loads that would require a longer delay than this are only repeated on request. */
const REST_MS_MAX = 60_000;
const POLL_MS = 3000;
/** An idle watch is indistinguishable from a dead connection, so reload at this interval even while watching. */
const CHECK_MS = 30_000;
/** How long to poll before retrying the watch, depending on why it ended. */
const RETRY_MS = { broken: 5000, busy: 60_000, shards: Infinity };
const CHANGES_KEPT = 20;

/**
 * A `Poll` whose interval is proportional to its cost. If the loaded value has a `range`, that range is also watched.
 */
export class Live extends Poll {
  /** @type {"polled" | "watched" | "busy" | "shards" | "broken"} The last three are reasons why the watch ended. */
  mode = "polled";
  /** The most recent changes received from the watch, newest first. */
  changes = [];
  /** True if the value was read without a leader. */
  mayBeStale = false;
  #keyspace;
  #restMs = 0;
  #isOutdated = false;
  #watcher;
  #retryAt = 0;

  /** @param {(etcd: Etcd, previous: any) => Promise<any>} read */
  constructor(keyspace, read) {
    super((previous) => this.#load(read, previous), () => this.pauseMs);
    this.#keyspace = keyspace;
  }

  /** The interval between loads. */
  get pauseMs() {
    if (this.#restMs > REST_MS_MAX) return Infinity;
    if (this.#isOutdated) return this.#restMs;
    return Math.max(this.#restMs, this.mode === "watched" && !this.mayBeStale ? CHECK_MS : POLL_MS);
  }

  schedule() {
    const range = this.isActive && !this.error && Date.now() >= this.#retryAt ? this.value?.range : undefined;
    const watched = this.#watcher?.range;
    if (range?.start !== watched?.start || range?.end !== watched?.end) this.#watch(range);
    super.schedule();
  }

  async #load(read, previous) {
    const etcd = new Etcd(this.#keyspace);
    this.#isOutdated = false;
    const value = await read(etcd, previous);
    [this.#restMs, this.mayBeStale] = [etcd.cost * REST_MS_PER_CALL, etcd.mayBeStale];
    return value;
  }

  #watch(range) {
    unwatch(this.#watcher);
    if (this.mode === "watched") this.mode = "polled";
    this.#watcher = range && {
      keyspace: this.#keyspace,
      range,
      onStart: () => this.#outdate("watched"),
      onChanges: (changes) => {
        const noted = changes.map(({ pair: { key, modified }, isDeletion }) => ({ key, modified, isDeletion }));
        this.changes = [...noted.reverse(), ...this.changes].slice(0, CHANGES_KEPT);
        this.#outdate("watched");
      },
      onEnd: (reason) => {
        this.#retryAt = Date.now() + RETRY_MS[reason];
        this.#outdate(reason);
      },
    };
    if (range) watch(this.#watcher);
  }

  #outdate(mode) {
    [this.mode, this.#isOutdated] = [mode, true];
    this.schedule();
    redraw();
  }
}
