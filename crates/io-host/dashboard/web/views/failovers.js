// The changes of leader, each with its cause and the time for which writes were out.

import { cluster, now } from "../data/cluster.js";
import { h } from "../lib/dom.js";
import { clock, count, duration, millis, number, some } from "../lib/format.js";
import { command, trimaran } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { badge, card, choice, empty, facts, heading, table } from "../parts/widgets.js";

const CAUSES = {
  disconnected: { tone: "bad", label: "Disconnected",
    text: "The connections to the old leader closed: its process ended." },
  silent: { tone: "warn", label: "Silent",
    text: "Nothing was heard of the old leader: its machine or its network failed, or it was paused or overloaded." },
  "stepped-down": { tone: "warn", label: "Stepped down",
    text: "The old leader was still there, but no longer led: it had lost its quorum, or was restarted." },
  transfer: { tone: "plain", label: "Transfer",
    text: "The old leader handed over: for move-leader, a clean stop, balance, or a slow disk." },
};

const FILTERS = { all: "All changes", failures: "Failures" };

/** Each phase ends at its field, which counts from the start of the outage. */
const PHASES = [
  { name: "detection", title: "Detection", field: "detected_ms" },
  { name: "election", title: "Election", field: "elected_ms" },
  { name: "commit", title: "First commit", field: "outage_ms" },
];

export default class Failovers {
  #filter = "all";
  /** The ids of the incidents whose shards are shown. */
  #open = new Set();

  draw() {
    const failures = cluster.value.incidents.filter((it) => it.isFailure);
    const shown = this.#filter === "all" ? cluster.value.incidents : failures;
    const longest = Math.max(1, ...shown.map((it) => it.worst.outage_ms));
    return [
      heading("Failovers", choice("Show", FILTERS, this.#filter, (it) => (this.#filter = it))),
      horizon(cluster.value.nodes),
      figures(failures, cluster.value.incidents),
      card("Changes of leader",
        h("ul.legend", PHASES.map((it) => h("li", h("i.phase", { class: [it.name] }), it.title))),
        shown.length === 0
          ? empty("No failovers on record", "When a leader fails, its cause and the outage of writes appear here.")
          : h("ol.incidents", shown.map((it) => this.#incident(it, longest))),
        command(trimaran(["events", "--code", "leader"]))),
      h("p.muted.small", "The nodes measure these times. Clients wait longer: they must also find the new leader."),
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

/** What has changed its leader. The cluster's metadata has a leader too, and is not a shard. */
function extent(changes) {
  const shards = new Set(changes.filter((it) => it.keyspace !== null).map(groupName));
  const names = shards.size > 1 ? [count(shards.size, "shard")] : [...shards];
  return [...names, ...(changes.some((it) => it.keyspace === null) ? ["metadata"] : [])].join(" and ");
}

function phaseMs(change, index) {
  const [start, end] = [index === 0 ? 0 : change[PHASES[index - 1].field], change[PHASES[index].field]];
  return start === null || end === null ? null : Math.max(0, end - start);
}

/** Says how far back the list goes. */
function horizon(nodes) {
  const uptime = Math.max(0, ...nodes.map((it) => it.uptime_s));
  return h("p.muted.lead", `The longest-running node started ${duration(uptime)} ago. `,
    "A node forgets its records when it stops, so earlier changes can be missing.");
}

function figures(failures, all) {
  const outages = failures.map((it) => it.worst.outage_ms).filter((it) => it !== null).sort((a, b) => a - b);
  return h("section.card.summary", { "aria-label": "Figures" }, facts([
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
  return table("Shards of this failover", [
    { title: "Shard", cell: groupName },
    { title: "From", cell: (it) => it.from },
    { title: "To", cell: (it) => it.to },
    { title: "Cause", cell: (it) => causeOf(it).label },
    { title: "Term", isNumber: true, cell: (it) => number(it.term) },
    ...PHASES.map(({ title }, index) => ({ title, isNumber: true, cell: (it) => millis(phaseMs(it, index)) })),
    { title: "Outage", isNumber: true, cell: (it) => h("b", millis(it.outage_ms)) },
  ], changes, (it) => ({ key: it.id }));
}
