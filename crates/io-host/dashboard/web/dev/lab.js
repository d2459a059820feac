// The fault lab of `trimaran dev`: a side panel for injecting faults into the cluster and undoing them.

import { call } from "../data/api.js";
import { cluster } from "../data/cluster.js";
import { Poll } from "../data/poll.js";
import { h } from "../lib/dom.js";
import { some } from "../lib/format.js";
import { command } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, button, notice, pollError } from "../parts/widgets.js";

const POLL_MS = 2000;
/** A command only returns once the cluster has recovered, or after it times out waiting for that. */
const COMMAND_TIMEOUT_MS = 120_000;
const DELAY = "200ms";
const RUNS_KEPT = 6;

await new Promise((resolve) => {
  const link = { rel: "stylesheet", href: new URL("lab.css", import.meta.url), onload: resolve, onerror: resolve };
  document.head.append(Object.assign(document.createElement("link"), link));
});

export class Lab {
  #state = new Poll(() => call("dev"), () => POLL_MS);
  /** The command history, newest first. */
  #runs = [];
  #started = 0;
  /** On narrow screens, the panel is a bottom sheet that is initially closed. */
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
          ? notice("warn", "trimaran dev is not responding.", "The cluster may have been stopped.")
          : pollError(this.#state),
        state && [
          this.#overall(state),
          h("ul.lab-nodes", state.nodes.map((it) => this.#node(it, state))),
          !state.can_disturb && h("p.muted.small", "Network faults are not available when the cluster runs with --direct."),
        ],
        h("ol.runs", { "aria-label": "Commands", "aria-live": "polite" }, this.#runs.map(transcript)),
        this.#runs.length === 0 && h("p.muted.small", "Each button runs a command, which appears here.")));
  }

  /** Shows a reminder about injected faults that would otherwise look like a crashed node. */
  drawReminder() {
    const { nodes = [], sides } = (!this.#state.error && this.#state.value) || {};
    const paused = nodes.filter((it) => it.state === "paused").map((it) => it.name);
    const cutOff = nodes.map((it) => it.name).filter((it) => isCutOff(it, sides, nodes));
    return paused.length + cutOff.length > 0 && notice("info", "Injected faults are active.",
      paused.length > 0 && `Paused: ${some(paused)}. Click Resume to undo. `,
      cutOff.length > 0 && `Cut off: ${some(cutOff)}. Click Heal network to undo. `,
      "The rest of the cluster sees these members as down.");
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

/** Returns the name of the leader of the `default` keyspace. */
function leaderName() {
  return cluster.value?.nodes[cluster.value.keyspaces[0]?.shards[0]?.leader]?.name;
}

/** Returns true if the node is on a minority side of the partition. */
function isCutOff(name, sides, nodes) {
  return sides.some((side) => side.includes(name) && side.length * 2 <= nodes.length);
}

/** Returns the arguments to `partition` that isolate a node while preserving the existing partitions. */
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
