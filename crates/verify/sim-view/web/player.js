// Moves the playhead through the current runs.

import { redraw } from "../../../io-host/dashboard/web/lib/dom.js";
import { countUntil, eventTimes, messagesAt } from "./recording.js";

/** How long a message is in flight on the screen at normal speed, in milliseconds. */
const FLIGHT_MS = 650;
/** The speed-up while no message is in flight, with and without heartbeats on the screen. */
const IDLE_FACTOR = 12;
const IDLE_FACTOR_WITH_HEARTBEATS = 3;

export const SPEEDS = [0.5, 1, 2, 4];

export const player = {
  runs: [],
  now: 0,
  end: 0,
  speed: 1,
  showsHeartbeats: false,
  /** The time at which playback pauses, or null if it is paused. */
  until: null,
  /** Called when the playhead comes to rest. */
  onRest() {},
  events: [],
  frame: 0,

  setRuns(runs) {
    this.runs = runs;
    this.end = runs.reduce((end, run) => Math.max(end, run.end), 0);
    this.now = Math.min(this.now, this.end);
    this.showHeartbeats(this.showsHeartbeats);
  },

  showHeartbeats(isShown) {
    this.showsHeartbeats = isShown;
    this.events = eventTimes(this.runs, isShown);
  },

  play(until = this.end) {
    cancelAnimationFrame(this.frame);
    this.until = until;
    let previous = performance.now();
    const onFrame = () => {
      // A hidden tab gets no frames, and must not skip ahead when it is shown again.
      this.advance(Math.min(performance.now() - previous, 100));
      previous = performance.now();
      if (this.now >= this.until) this.seek(this.until);
      else this.frame = requestAnimationFrame(onFrame);
      redraw();
    };
    this.frame = requestAnimationFrame(onFrame);
  },

  advance(elapsedMs) {
    const step = (elapsedMs * this.speed * this.runs[0].latency) / FLIGHT_MS;
    const isBusy = this.runs.some((run) => messagesAt(run, this.now, false).length > 0);
    const idleFactor = this.showsHeartbeats ? IDLE_FACTOR_WITH_HEARTBEATS : IDLE_FACTOR;
    // Slow down before the next event, so that its messages are seen from the start.
    const next = (this.events[countUntil(this.events, this.now)]?.at ?? this.end) - this.runs[0].latency / 2;
    const idleStep = this.showsHeartbeats ? step * idleFactor : Math.min(step * idleFactor, next - this.now);
    this.now = Math.min(this.now + (isBusy ? step : Math.max(step, idleStep)), this.until);
  },

  /** Pauses at the given time. */
  seek(time = this.now) {
    cancelAnimationFrame(this.frame);
    this.until = null;
    this.now = Math.max(0, Math.min(time, this.end));
    this.onRest();
    redraw();
  },

  toggle() {
    if (this.until !== null) return this.seek();
    if (this.now >= this.end) this.now = 0;
    this.play();
  },

  stepForward() {
    this.seek(this.events[countUntil(this.events, this.now)]?.at ?? this.end);
  },

  stepBack() {
    this.seek(this.events[countUntil(this.events, Math.ceil(this.now) - 1) - 1]?.at ?? 0);
  },
};
