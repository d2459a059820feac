// Repeats requests without burdening the cluster.

import { redraw } from "../lib/dom.js";
import { ApiError } from "./api.js";

const BACKOFF_MS = { first: 1000, max: 10_000 };
/** Differs between pages, so that they do not all return to a node at the same moment. */
const JITTER = 0.75 + Math.random() / 2;

const polls = new Set();
let isLoggedOut = false;

/** Whether the page may send requests by itself: it is visible, and does not wait for a login. */
export function isAwake() {
  return !document.hidden && !isLoggedOut;
}

/** Suspends all polls until the next login, or resumes them. */
export function setLoggedOut(value) {
  isLoggedOut = value;
  rescheduleAll();
}

function rescheduleAll() {
  polls.forEach((poll) => poll.schedule());
}

document.addEventListener("visibilitychange", rescheduleAll);

/**
 * A value that is loaded again and again. One load runs at a time, and none while the page is not awake. A temporary
 * error is retried with growing pauses, and any other only by `refresh`.
 */
export class Poll {
  /** The last value that was loaded. It stays after an error. */
  value;
  /** @type {ApiError | undefined} The error of the last load. */
  error;
  #loadedAt = 0;
  #endedAt = 0;
  #failures = 0;
  #isLoading = false;
  #isDue = true;
  #timer;

  /**
   * @param {(previous: any) => Promise<any>} load
   * @param {(value: any) => number} pause the milliseconds between two loads; without it, there is only one
   */
  constructor(load, pause = () => Infinity) {
    this.load = load;
    this.pause = pause;
    polls.add(this);
    queueMicrotask(() => this.schedule());
  }

  /** The seconds since the value was loaded. */
  get age() {
    return (Date.now() - this.#loadedAt) / 1000;
  }

  /** Loads now, or after the load that is running. */
  refresh() {
    this.#isDue = true;
    this.schedule();
  }

  stop() {
    polls.delete(this);
    this.schedule();
  }

  /** Whether the poll is not stopped, and the page is awake. */
  get isActive() {
    return polls.has(this) && isAwake();
  }

  /** Plans the next load. Call it when the result of `pause` has changed. */
  schedule() {
    clearTimeout(this.#timer);
    if (this.#isLoading || !this.isActive) return;
    const wait = this.#isDue ? 0 : this.#endedAt + this.#nextPause() - Date.now();
    if (wait <= 0) this.#run();
    else if (wait < Infinity) this.#timer = setTimeout(() => this.#run(), wait);
  }

  #nextPause() {
    if (!this.error) return this.pause(this.value);
    if (!this.error.isTemporary) return Infinity;
    return Math.min(BACKOFF_MS.first * 2 ** (this.#failures - 1), BACKOFF_MS.max) * JITTER;
  }

  async #run() {
    [this.#isLoading, this.#isDue] = [true, false];
    try {
      this.value = await this.load(this.value);
      [this.error, this.#failures, this.#loadedAt] = [undefined, 0, Date.now()];
    } catch (error) {
      if (!(error instanceof ApiError)) reportError(error);
      // The page now waits for a login, after which this load is due again.
      if (error.needsLogin) this.#isDue = true;
      else [this.error, this.#failures] = [error, this.#failures + 1];
    }
    [this.#isLoading, this.#endedAt] = [false, Date.now()];
    this.schedule();
    redraw();
  }
}
