// Keeps what was read from a keyspace current: by a watch while that is cheap, and otherwise by polling.

import { redraw } from "../lib/dom.js";
import { Etcd } from "./etcd.js";
import { Poll } from "./poll.js";
import { unwatch, watch } from "./watch.js";

/** The pause after a load for each unit of its cost. A page therefore makes at most five small calls a second. */
const REST_MS_PER_CALL = 200;
/** A load that needs a longer pause is repeated only when the user asks. */
const REST_MS_MAX = 60_000;
const POLL_MS = 3000;
/** A watch is silent both without changes and on a dead connection, so it is checked by a load now and then. */
const CHECK_MS = 30_000;
/** How long to poll before a watch is tried again, by the reason of its end. */
const RETRY_MS = { broken: 5000, busy: 60_000, shards: Infinity };
const CHANGES_KEPT = 20;

/** A `Poll` of a keyspace that pauses in proportion to its cost. If its value has a `range`, it watches that. */
export class Live extends Poll {
  /** @type {"polled" | "watched" | "busy" | "shards" | "broken"} The last three say why the watch has ended. */
  mode = "polled";
  /** The newest changes that the watch has delivered, the newest first. */
  changes = [];
  /** Whether the value was read without a leader. */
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

  /** The time between two loads. */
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
