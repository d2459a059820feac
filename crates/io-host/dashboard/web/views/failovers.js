// The failovers view. Lists leader changes with their causes and how long writes were unavailable.

import { cluster, now } from "../data/cluster.js";
import { h } from "../lib/dom.js";
import { clock, count, duration, millis, number, some } from "../lib/format.js";
import { command, trimaran } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, card, choice, empty, facts, heading, table } from "../parts/widgets.js";

const CAUSES = {
  disconnected: { tone: "bad", label: "Disconnected",
    text: "The old leader's connections closed because its process exited." },
  silent: { tone: "warn", label: "Unresponsive",
    text: "The old leader stopped sending heartbeats. Its machine or network failed, or it was paused or overloaded." },
  "stepped-down": { tone: "warn", label: "Stepped down",
    text: "The old leader was reachable, but stepped down because it lost its quorum or was restarted." },
  transfer: { tone: "plain", label: "Transfer",
    text: "Leadership was transferred because of move-leader, a graceful shutdown, rebalancing, or a slow disk." },
};

const FILTERS = { all: "All changes", failures: "Failures" };

/** The phases of a failover. `field` holds the time from the start of the outage to the end of the phase. */
const PHASES = [
  { name: "detection", title: "Detection", field: "detected_ms" },
  { name: "election", title: "Election", field: "elected_ms" },
  { name: "commit", title: "First commit", field: "outage_ms" },
];

export default class Failovers {
  #filter = "all";
  /** The IDs of the incidents that are expanded. */
  #open = new Set();

  draw() {
    const failures = cluster.value.incidents.filter((it) => it.isFailure);
    const shown = this.#filter === "all" ? cluster.value.incidents : failures;
    const longest = Math.max(1, ...shown.map((it) => it.worst.outage_ms));
    return [
      heading("Failovers", choice("Show", FILTERS, this.#filter, (it) => (this.#filter = it))),
      horizon(cluster.value.nodes),
      figures(failures, cluster.value.incidents),
      card("Leader changes",
        h("ul.legend", PHASES.map((it) => h("li", h("i.phase", { class: [it.name] }), it.title))),
        shown.length === 0
          ? empty("No failovers on record", "When a leader fails, the cause and the length of the outage appear here.")
          : h("ol.incidents", shown.map((it) => this.#incident(it, longest))),
        command(trimaran(["events", "--code", "leader"]))),
      h("p.muted.small", "These times are measured by the members. Clients also need time to find the new leader."),
    ];
  }

  #incident(incident, longest) {
    const [{ id, at_ms, worst, changes }, cause] = [incident, causeOf(incident)];
    const names = (field) => some([...new Set(changes.map((it) => it[field] ?? "unknown"))].sort());
    const ontoggle = (event) => this.#open[event.target.open ? "add" : "delete"](id);
    return h("li", { key: id }, h("details", { ontoggle },
      h("summary.incident",
        icon("forward"),
        h("span.when", h("time", clock(at_ms)), h("span.muted.small", `${duration((now() - at_ms) / 1000)} ago`)),
        h("span.who",
          h("b", names("from"), icon("arrow"), h("span.unseen", " to "), names("to")),
          h("span.muted.small", extent(changes))),
        h("span.why", badge(cause.tone, cause.label)),
        phaseBar(worst, longest),
        h("b.outage", millis(worst.outage_ms))),
      this.#open.has(id) && [h("p.muted.padded", cause.text), changesTable(changes)]));
  }
}

function causeOf({ cause }) {
  return CAUSES[cause] ?? { tone: "plain", label: cause };
}

function groupName({ keyspace, shard }) {
  if (keyspace === null) return "cluster metadata";
  return keyspace === "default" ? keyspace : `${keyspace}, shard ${shard}`;
}

/** Describes the groups affected by an incident. The metadata group has a leader too, but is not counted as a shard. */
function extent(changes) {
  const shards = new Set(changes.filter((it) => it.keyspace !== null).map(groupName));
  const names = shards.size > 1 ? [count(shards.size, "shard")] : [...shards];
  return [...names, ...(changes.some((it) => it.keyspace === null) ? ["metadata"] : [])].join(" and ");
}

function phaseMs(change, index) {
  const [start, end] = [index === 0 ? 0 : change[PHASES[index - 1].field], change[PHASES[index].field]];
  return start === null || end === null ? null : Math.max(0, end - start);
}

/** Explains how far back the failover history goes. */
function horizon(nodes) {
  const uptime = Math.max(0, ...nodes.map((it) => it.uptime_s));
  return h("p.muted.lead", `The longest-running member started ${duration(uptime)} ago. `,
    "Members lose their history when they restart, so earlier leader changes may be missing.");
}

function figures(failures, all) {
  const outages = failures.map((it) => it.worst.outage_ms).filter((it) => it !== null).sort((a, b) => a - b);
  return h("section.card.summary", { "aria-label": "Statistics" }, facts([
    ["Failures", number(failures.length)],
    ["Median outage", millis(median(outages))],
    ["Longest outage", millis(outages.at(-1))],
    ["Transfers", number(all.length - failures.length)],
  ]));
}

function median(sorted) {
  const middle = (sorted.length - 1) / 2;
  return sorted.length === 0 ? null : (sorted[Math.floor(middle)] + sorted[Math.ceil(middle)]) / 2;
}

function phaseBar(change, longest) {
  return h("span.phases", { "aria-hidden": true }, PHASES.map(({ name, title }, index) => {
    const ms = phaseMs(change, index);
    const width = `${(100 * ms) / longest}%`;
    return ms > 0 && h("i.phase", { class: [name], title: `${title}: ${millis(ms)}`, style: { width } });
  }));
}

function changesTable(changes) {
  return table("Shards affected by this failover", [
    { title: "Shard", cell: groupName },
    { title: "From", cell: (it) => it.from },
    { title: "To", cell: (it) => it.to },
    { title: "Cause", cell: (it) => causeOf(it).label },
    { title: "Term", isNumber: true, cell: (it) => number(it.term) },
    ...PHASES.map(({ title }, index) => ({ title, isNumber: true, cell: (it) => millis(phaseMs(it, index)) })),
    { title: "Outage", isNumber: true, cell: (it) => h("b", millis(it.outage_ms)) },
  ], changes, (it) => ({ key: it.id }));
}
