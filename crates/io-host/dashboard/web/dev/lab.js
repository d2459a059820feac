// The fault lab of `trimaran dev`: a panel beside every view that breaks and repairs the cluster.

import { call } from "../data/api.js";
import { cluster } from "../data/cluster.js";
import { Poll } from "../data/poll.js";
import { h } from "../lib/dom.js";
import { some } from "../lib/format.js";
import { command } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, button, notice, pollError } from "../parts/widgets.js";

const POLL_MS = 2000;
/** A command answers when the cluster has recovered, or when it gives up waiting for that. */
const COMMAND_TIMEOUT_MS = 120_000;
const DELAY = "200ms";
const RUNS_KEPT = 6;

await new Promise((resolve) => {
  const link = { rel: "stylesheet", href: new URL("lab.css", import.meta.url), onload: resolve, onerror: resolve };
  document.head.append(Object.assign(document.createElement("link"), link));
});

export class Lab {
  #state = new Poll(() => call("dev"), () => POLL_MS);
  /** The commands that were run, the newest first. */
  #runs = [];
  #started = 0;
  /** On a narrow screen the panel is a sheet, which begins closed. */
  #isOpen = false;

  draw() {
    const state = this.#state.error ? undefined : this.#state.value;
    const toggle = () => (this.#isOpen = !this.#isOpen);
    return h("aside.lab", { "aria-label": "Fault lab", class: [this.#isOpen && "open"] },
      h("header",
        h("h2", icon("bolt"), "Fault lab"),
        button(this.#isOpen ? "Hide" : "Show", toggle, { "aria-expanded": this.#isOpen })),
      h("div.lab-body",
        this.#state.error?.isTemporary
          ? notice("warn", "trimaran dev does not answer.", "The cluster may have been stopped.")
          : pollError(this.#state),
        state && [
          this.#overall(state),
          h("ul.lab-nodes", state.nodes.map((it) => this.#node(it, state))),
          !state.can_disturb && h("p.muted.small", "A cluster with --direct cannot be slowed or partitioned."),
        ],
        h("ol.runs", { "aria-label": "Commands", "aria-live": "polite" }, this.#runs.map(transcript)),
        this.#runs.length === 0 && h("p.muted.small", "Each button runs a command, which appears here.")));
  }

  /** Names the faults that the views cannot tell from a dead node. */
  drawReminder() {
    const { nodes = [], sides } = (!this.#state.error && this.#state.value) || {};
    const paused = nodes.filter((it) => it.state === "paused").map((it) => it.name);
    const cutOff = nodes.map((it) => it.name).filter((it) => isCutOff(it, sides, nodes));
    return paused.length + cutOff.length > 0 && notice("info", "The fault lab is at work.",
      paused.length > 0 && `It has paused ${some(paused)}; Resume ends that. `,
      cutOff.length > 0 && `It has cut off ${some(cutOff)}; Heal network ends that. `,
      "To the others, such a node looks dead.");
  }

  #overall({ nodes, sides, has_load, can_disturb }) {
    const leader = nodes.find((it) => it.name === leaderName() && it.state === "running");
    const isDisturbed = sides.length > 0 || nodes.some((it) => it.delay_ms > 0);
    return h("div.lab-actions",
      this.#action("Kill the leader", ["kill", leader?.name], { kind: "primary", isOff: !leader }),
      this.#action(has_load ? "Stop load" : "Start load", ["load", has_load ? "off" : "on"]),
      can_disturb && this.#action("Heal network", ["heal"], { isOff: !isDisturbed }));
  }

  #node({ name, state, delay_ms }, { sides, can_disturb, nodes }) {
    const [isDown, isPaused] = [state === "down", state === "paused"];
    const side = sides.find((it) => it.includes(name));
    const action = (label, words, isOff) => this.#action(label, words, { isOff, "aria-label": `${label} ${name}` });
    return h("li", { key: name, "aria-label": name },
      h("div.lab-node",
        h("b", name),
        isDown ? badge("bad", "Down") : isPaused ? badge("warn", "Paused", "pause")
          : name === leaderName() ? badge("info", "Leader", "leader") : badge("plain", "Running"),
        delay_ms > 0 && badge("warn", `+${delay_ms} ms`),
        isCutOff(name, sides, nodes) && badge("warn", "Cut off")),
      h("div.lab-buttons",
        isDown ? action("Start", ["start", name]) : action("Kill", ["kill", name]),
        isPaused ? action("Resume", ["resume", name]) : action("Pause", ["pause", name], isDown),
        can_disturb && [
          action("Slow", ["slow", name, DELAY], isDown || delay_ms > 0),
          action("Cut off", ["partition", ...apart(name, sides)], isDown || nodes.length < 2 || side?.length === 1),
        ]));
  }

  #action(label, words, { isOff, ...props } = {}) {
    const { command: start, load_command } = this.#state.value;
    const line = words[0] === "load" ? load_command : `${start} ${words.join(" ")}`;
    const isRunning = this.#runs.some((it) => it.line === line && it.output === undefined);
    const title = isOff ? null : line;
    return button(label, () => this.#run(words, line), { isOff: isOff || isRunning, title, ...props });
  }

  async #run(words, line) {
    const run = { id: this.#started++, line };
    this.#runs = [run, ...this.#runs].slice(0, RUNS_KEPT);
    try {
      const signal = AbortSignal.timeout(COMMAND_TIMEOUT_MS);
      const { command: ran, output, is_done } = await call("dev", words, { signal });
      Object.assign(run, { line: ran, output, hasFailed: !is_done });
    } catch (error) {
      Object.assign(run, { output: error.message, hasFailed: true });
    }
    this.#state.refresh();
    cluster.refresh();
  }
}

/** The leader of the keyspace `default`. */
function leaderName() {
  return cluster.value?.nodes[cluster.value.keyspaces[0]?.shards[0]?.leader]?.name;
}

/** Whether a node is on a side of the partition that has no majority. */
function isCutOff(name, sides, nodes) {
  return sides.some((side) => side.includes(name) && side.length * 2 <= nodes.length);
}

/** The words of `partition` that give a node a side of its own, and keep the other sides. */
function apart(name, sides) {
  const others = sides.map((side) => side.filter((it) => it !== name)).filter((side) => side.length > 0);
  return [name, ...others.flatMap((side) => ["/", ...side])];
}

function transcript({ id, line, output, hasFailed }) {
  return h("li", { key: id },
    line && command(line),
    hasFailed && badge("bad", "Failed"),
    h("pre", output === undefined ? "Running…" : output.trim().replace(/ {2,}/g, "  ") || "Done"));
}
