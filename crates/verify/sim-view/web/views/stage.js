// Shows one run: its cluster, its logs, the client's requests, the captions and the checkers' verdict.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { player } from "../player.js";
import { countUntil, nodeName, nodesAt, seconds, violationAt } from "../recording.js";
import { session } from "../session.js";
import { clusterView } from "./cluster.js";
import { entryStage, logLegend, logsView } from "./logs.js";
import { button, capitalise, notice } from "./widgets.js";

const CAPTIONS_SHOWN = 4;
const CALLS_SHOWN = 4;
const OUTCOME_TONES = { ok: "good", failed: "bad", unknown: "warn" };

const STAGE_MEANINGS = {
  buffered: "in memory only, so a power cut can lose it",
  durable: "on this node's disk, but not known to be committed, so a new leader may still replace it",
  committed: "committed, so it can never be replaced",
  applied: "committed and applied, so reads can see it",
};

function latest(list, count) {
  const end = countUntil(list, player.now);
  const start = Math.max(0, end - count);
  return list.slice(start, end).map((item, index) => [item, start + index]);
}

function captionsView(run) {
  const shown = latest(run.captions, CAPTIONS_SHOWN).reverse();
  const lines = shown.map(([{ at, tone, text }, key]) =>
    h("li", { key, class: [tone, at === shown[0][0].at && "is-latest"] }, h("time", seconds(at)), h("span", text)));
  return h("section.captions", h("h3", "What just happened"), h("ol", { "aria-live": player.until === null ? "polite" : "off" }, lines));
}

function callsView(run) {
  const lines = latest(run.calls, CALLS_SHOWN).reverse().map(([call, key]) => {
    const isDone = call.end !== null && call.end <= player.now;
    return h("li", { key }, h("span", h("code", call.text), h("span.muted", ` at ${nodeName(call.node)}`)),
      h("span.result", { class: [isDone ? OUTCOME_TONES[call.outcome] : "plain"] }, isDone ? call.result : "waiting…"));
  });
  return h("section.calls", h("h3", "What the client was told"), lines.length ? h("ol", lines) : h("p.muted", "No requests yet."));
}

function factsView(title, facts, note) {
  return h("section.inspector", { "aria-label": "Selection" },
    h("div.heading", h("h3", title), button("Close", () => (session.selection = null), { kind: "quiet" })),
    h("dl.facts", facts.filter(([, value]) => value != null).map(([name, value]) => h("div", h("dt", name), h("dd", value)))),
    note && h("p.muted.small", note));
}

function inspectorView(run, nodes) {
  const { message, node, index } = session.selection;
  if (message) {
    const route = `${message.name}, from ${nodeName(message.from)} to ${nodeName(message.to)}`;
    const fields = message.fields.length ? message.fields : [["contents", message.text]];
    const fate = message.isLost ? "lost on the way" : `arrives at ${seconds(message.end)}`;
    return factsView(route, [["purpose", message.purpose], ...fields, ["delivery", fate]], run.paper);
  }
  const slot = nodes[node].log.get(index);
  const title = `Entry ${index} on ${nodeName(node)}`;
  if (!slot) return factsView(title, [["state", "not in this node's log"]]);
  const position = {
    raft: [["index", index], ["term", slot.term]],
    paxos: [["slot", index], ["proposed in ballot", slot.term], ["last accepted in ballot", slot.accepted]],
    zab: [["zxid", `⟨epoch ${slot.term}, index ${index}⟩`]],
  };
  return factsView(title, [...position[run.protocol], ["contents", slot.text], ["state", STAGE_MEANINGS[entryStage(nodes[node], slot)]]]);
}

function stageView(run, isAlone) {
  const nodes = nodesAt(run, player.now);
  const violation = violationAt(run, player.now);
  const verdict = run.violation
    ? violation && h("span.badge.bad", "A checker failed")
    : h("span.badge.good", { title: "The simulator's checkers found no violation in this run. They skip the session and bounded reads that you send." }, "Checks pass");
  return h("section.card.stage", { class: [isAlone && "is-alone"] },
    h("div.card-head", h("h2", run.title, run.variant && h("span.muted", ` ${run.variant}`)), verdict),
    h("div.scene", clusterView(run, nodes), logsView(run, nodes, player.runs.length > 2 ? 5 : 7)),
    session.selection?.run === run && inspectorView(run, nodes),
    violation && notice("bad", h("strong", "The checker ", h("code", violation.checker), " caught a violation. "),
      violation.rule, h("details.small.muted", h("summary", "The checker's report"), capitalise(violation.text))),
    run.omitted && notice("warn", run.omitted),
    h("div.story", captionsView(run), callsView(run)));
}

export function stagesView() {
  const { runs } = player;
  return [
    h("div.stages", { style: { "--runs": runs.length } }, runs.map((run) => stageView(run, runs.length === 1))),
    logLegend(runs),
  ];
}
