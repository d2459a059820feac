// Shows the end of each node's log, with the entries at the same index in one column.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { player } from "../player.js";
import { nodeName, range } from "../recording.js";
import { session } from "../session.js";
import { button, hue } from "./widgets.js";

/** How long a discarded entry stays visible, in microseconds, and how many of them are listed. */
const DISCARD_SHOWN_FOR = 1_000_000;
const DISCARDS_LISTED = 3;

/** Returns the furthest stage that an entry has reached on a node. */
export function entryStage(state, slot) {
  if (slot.index <= state.applied) return "applied";
  if (slot.index <= state.commit) return "committed";
  return slot.isDurable ? "durable" : "buffered";
}

function entryView(run, state, index) {
  const slot = state.log.get(index);
  const isCovered = index <= state.checkpoint;
  if (!slot) {
    return h("div.entry.is-empty", { class: [isCovered && "is-covered"], title: isCovered ? "Only in the checkpoint" : null });
  }
  const stage = entryStage(state, slot);
  const { selection } = session;
  const [key, value] = slot.label.split(/(?<==)/);
  return h("button.entry", {
    type: "button",
    class: [`is-${stage}`, isCovered && "is-covered"],
    style: hue(slot.term),
    "aria-label": `${nodeName(state.node)}, entry ${index}, ${slot.text}, ${run.term} ${slot.term}, ${stage}`,
    "aria-pressed": selection?.run === run && selection.node === state.node && selection.index === index,
    onclick() {
      player.seek();
      session.selection = { run, node: state.node, index };
    },
  },
  h("span.label", key, h("wbr"), value),
  h("span.term", slot.term, slot.accepted !== slot.term && `→${slot.accepted}`, stage === "applied" && " ✓"));
}

function discardsView(nodes) {
  const recent = nodes.filter(({ discarded }) => discarded && player.now - discarded.at < DISCARD_SHOWN_FOR);
  return h("p.discards.small", recent.map(({ node, discarded: { entries } }) => h("span", `${nodeName(node)} dropped `,
    entries.slice(0, DISCARDS_LISTED).map((it) => [h("del", it.label), " "]), entries.length > DISCARDS_LISTED && "… ")));
}

export function logsView(run, nodes, columns) {
  const last = nodes.reduce((max, { log, checkpoint }) => Math.max(max, checkpoint, ...log.keys()), columns);
  // `scroll` is the number of newer entries that the user has scrolled out of view.
  run.scroll = Math.max(0, Math.min(run.scroll ?? 0, last - columns));
  const indexes = range(columns).map((column) => last - run.scroll - columns + 1 + column);
  const pager = (label, text, by, isDisabled) =>
    button(text, () => (run.scroll += by), { kind: "quiet square", "aria-label": label, isDisabled });
  return h("div.logs", { style: { "--columns": columns } },
    h("div.logs-head", h("h3", "Logs"), last > columns && h("span.pager",
      pager("Earlier entries", "‹", columns - 1, indexes[0] === 1),
      pager("Later entries", "›", 1 - columns, run.scroll === 0))),
    h("div.log.indexes", { "aria-hidden": true }, h("span", "index"), indexes.map((index) => h("span", index))),
    nodes.map((state) => h("div.log", { class: [state.role === "down" && "is-down"] },
      h("strong", nodeName(state.node), state.role === "leader" && h("span.star", { title: "leader" }, "★")),
      indexes.map((index) => entryView(run, state, index)))),
    discardsView(nodes));
}

export function logLegend(runs) {
  const sample = (stage, text) => h("li", h("span.entry", { class: [stage], style: hue(1) }, stage === "is-applied" && "✓"), text);
  const hasCheckpoints = runs.some((run) => (run.hasCheckpoints ??= run.snapshots.some((it) => it.checkpoint > 0)));
  const term = [...new Set(runs.map((run) => run.term))].join(" / ");
  return h("ul.legend", { "aria-label": "Legend" },
    sample("is-buffered", "in memory"),
    sample("is-durable", "on disk"),
    sample("is-committed", "committed"),
    sample("is-applied", "applied"),
    hasCheckpoints && sample("is-empty is-covered", "in a checkpoint"),
    h("li", `An entry's colour and number show its ${term}. Marks on the timeline are notable events.`));
}
