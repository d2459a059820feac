// The overview. Shows the cluster's health, load, doctor findings and recent events.

import { cluster } from "../data/cluster.js";
import { h } from "../lib/dom.js";
import { capital, clock, millis, number, size, some } from "../lib/format.js";
import { chart } from "../parts/chart.js";
import { advice, command, trimaran } from "../parts/command.js";
import { healthTone } from "../parts/frame.js";
import { icon } from "../parts/icons.js";
import { badge, button, card, empty, facts, table } from "../parts/widgets.js";

/** @type {import("../parts/chart.js").Chart[]} */
const CHARTS = [
  { title: "Requests", lines: [{ field: "requests", label: "per second" }], format: number, floor: 10 },
  { title: "Latency", lines: [{ field: "p99_ms", label: "p99" }, { field: "p50_ms", label: "p50" }], format: millis,
    floor: 1, withoutValue: "No requests" },
  { title: "Errors", lines: [{ field: "errors", label: "per second" }], format: number, floor: 10 },
  { title: "Disk syncs", lines: [{ field: "syncs", label: "per second" }], format: number, floor: 10,
    extra: { field: "sync_p99_ms", label: "p99", format: millis } },
  { title: "Size", lines: [{ field: "bytes", label: "on the fullest member" }], format: size, floor: 1024, base: 1024 },
];

const SEVERITY_TONES = { critical: "bad", warning: "warn", notice: "info" };
const EVENTS_AT_FIRST = 7;
const SAME_EVENT_MS = 2000;

export default class Overview {
  #showsTable = false;
  #showsAllEvents = false;

  draw() {
    const { points, incidents, doctor, events } = cluster.value;
    const marks = incidents.filter((it) => it.isFailure).map((it) => Math.round(it.at_ms / 1000));
    const toggle = () => (this.#showsTable = !this.#showsTable);
    return [
      summary(cluster.value),
      this.#showsTable ? pointsTable(points) : h("div.charts", CHARTS.map((it) => chart(it, points, marks))),
      h("div.chart-notes",
        !this.#showsTable && marks.some((it) => points.has(it)) && h("a.mark-key", { href: "#/failovers" }, "Failover"),
        h("button.link", { type: "button", onclick: toggle }, this.#showsTable ? "Show as charts" : "Show as a table")),
      h("div.halves", findings(doctor), this.#events(merged(events))),
    ];
  }

  #events(events) {
    const shown = this.#showsAllEvents ? events : events.slice(0, EVENTS_AT_FIRST);
    const toggle = () => (this.#showsAllEvents = !this.#showsAllEvents);
    const label = this.#showsAllEvents ? "Show fewer" : "Show all";
    return card("Recent events", events.length > EVENTS_AT_FIRST && button(label, toggle, { kind: "quiet" }),
      events.length === 0 ? empty("No events yet") : h("ol.events", shown.map(({ at_ms, text, nodes }) =>
        h("li", { key: `${at_ms} ${text}` },
          h("time", clock(at_ms)), h("span", text), h("span.muted.small", some([...nodes].sort(), 2))))),
      command(trimaran(["events"])));
  }
}

/** Merges identical events from different nodes into one event with a set of `nodes`. */
function merged(events) {
  const found = [];
  for (const { at_ms, node, text } of events) {
    const same = found.findLast((it) => it.text === text && it.at_ms - at_ms < SAME_EVENT_MS);
    if (same) same.nodes.add(node);
    else found.push({ at_ms, text, nodes: new Set([node]) });
  }
  return found;
}

function summary({ health, seen_from, nodes, keyspaces, incidents }) {
  const tone = healthTone(health.state);
  const sum = (figure) => keyspaces.reduce((total, it) => total + (figure(it) ?? 0), 0);
  const outOf = (part, whole) => [number(part), h("small", ` of ${number(whole)}`)];
  const [led, shards] = [sum((it) => it.led), sum((it) => it.shards.length)];
  const keys = keyspaces.some((it) => it.keys === null) ? null : sum((it) => it.keys);
  const silent = nodes.filter((it) => !it.is_up).map((it) => it.name);
  const failure = incidents.find((it) => it.isFailure);
  return h("section.card.summary", { class: [tone], "aria-label": "Health" },
    h("div.verdict",
      h("span.emblem", icon(tone)),
      h("div",
        h("h1", capital(health.sentence)),
        health.problems.length > 0 && h("ul.problems", health.problems.map((it) => h("li", it))),
        health.state === "healthy" && silent.length > 0 && h("p", `${seen_from} got no response from ${some(silent)}.`),
        health.hint && advice(health.hint),
        health.access.map((it) => h("p.muted", capital(it))),
        health.open.map((it) => h("p.muted", `Exposed: ${it}`))),
      command(trimaran(["status"]))),
    facts([
      ["Members up", h("a", { href: "#/cluster" }, outOf(nodes.length - silent.length, nodes.length))],
      ["Shards with a leader", h("a", { href: "#/cluster" }, outOf(led, shards))],
      ["Keys", h("a", { href: "#/keys" }, number(keys))],
      ["Last failover", h("a", { href: "#/failovers" },
        failure ? [millis(failure.worst.outage_ms), h("small", ` at ${clock(failure.at_ms)}`)] : "None")],
    ]));
}

function findings(doctor) {
  return card("Doctor", null,
    doctor.findings.length === 0 ? h("div.empty.good", icon("good"), h("div", capital(doctor.summary))) : [
      h("ul.findings", doctor.findings.map((it) => h("li",
        badge(SEVERITY_TONES[it.severity], capital(it.severity)),
        h("div", h("b", it.problem), it.impact && h("p.muted", it.impact), advice(it.remedy))))),
      h("p.muted.small.padded", capital(doctor.summary)),
    ],
    command(trimaran(["doctor"])));
}

function pointsTable(points) {
  const columns = CHARTS.flatMap(({ title, lines, extra, format }) => [...lines, ...(extra ? [extra] : [])].map((it) =>
    ({ title: `${title}, ${it.label}`, isNumber: true, cell: ([, point]) => (it.format ?? format)(point[it.field]) })));
  const time = { title: "Time", cell: ([second]) => clock(second * 1000) };
  return h("div.card.points",
    table("The last three minutes", [time, ...columns], [...points].sort(([a], [b]) => b - a), ([key]) => ({ key })));
}
