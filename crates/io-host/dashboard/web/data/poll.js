// Polls the server without putting undue load on the cluster.

import { redraw } from "../lib/dom.js";
import { ApiError } from "./api.js";

const BACKOFF_MS = { first: 1000, max: 10_000 };
/** Randomized per page, so that open dashboards do not all reconnect to a node at the same time. */
const JITTER = 0.75 + Math.random() / 2;

const polls = new Set();
let isLoggedOut = false;

/** Returns true if background requests are allowed, i.e. the page is visible and not waiting for a login. */
export function isAwake() {
  return !document.hidden && !isLoggedOut;
}

/** Suspends all polls while the user is logged out, and resumes them after login. */
export function setLoggedOut(value) {
  isLoggedOut = value;
  rescheduleAll();
}

function rescheduleAll() {
  polls.forEach((poll) => poll.schedule());
}

document.addEventListener("visibilitychange", rescheduleAll);

/**
 * A value that is reloaded periodically. Only one load runs at a time, and none run unless `isAwake`. Temporary errors
 * are retried with exponential backoff. Other errors are only retried by `refresh`.
 */
export class Poll {
  /** The most recently loaded value. It is kept after an error. */
  value;
  /** @type {ApiError | undefined} The error from the last load, if it failed. */
  error;
  #loadedAt = 0;
  #endedAt = 0;
  #failures = 0;
  #isLoading = false;
  #isDue = true;
  #timer;

  /**
   * @param {(previous: any) => Promise<any>} load
   * @param {(value: any) => number} pause returns the polling interval in ms; by default, the value is loaded once
   */
  constructor(load, pause = () => Infinity) {
    this.load = load;
    this.pause = pause;
    polls.add(this);
    queueMicrotask(() => this.schedule());
  }

  /** The age of the value, in seconds. */
  get age() {
    return (Date.now() - this.#loadedAt) / 1000;
  }

  /** Reloads immediately, or as soon as the current load finishes. */
  refresh() {
    this.#isDue = true;
    this.schedule();
  }

  stop() {
    polls.delete(this);
    this.schedule();
  }

  /** True if the poll has not been stopped and the page is awake. */
  get isActive() {
    return polls.has(this) && isAwake();
  }

  /** Schedules the next load. Must be called whenever the result of `pause` changes. */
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
      // Retry the load once the user has logged in.
      if (error.needsLogin) this.#isDue = true;
      else [this.error, this.#failures] = [error, this.#failures + 1];
    }
    [this.#isLoading, this.#endedAt] = [false, Date.now()];
    this.schedule();
    redraw();
  }
}
