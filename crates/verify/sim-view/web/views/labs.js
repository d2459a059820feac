// The two lessons that need no cluster: consistent hashing and load balancing.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { keyCounts } from "../challenges.js";
import { nodeName, range } from "../recording.js";
import { changeSetup, session } from "../session.js";
import { arcPath, choice, hue, notice, onCircle } from "./widgets.js";

const RING_CENTRE = { x: 150, y: 150 };
const RING_RADIUS = 112;
const KEYS_DRAWN = 100;
const RING_NODES = 8;

const percent = (part, whole) => `${Math.round((100 * part) / whole)}%`;
const changeLab = (changes) => changeSetup({ settings: { ...session.setup.settings, ...changes } });
const labRow = (title, content) => h("div.action-row", h("span.muted", title), h("div.controls", content));

function hasMoved(index, scheme) {
  const { current, previous } = session.lab;
  return previous && previous.keys[index][scheme] !== current.keys[index][scheme];
}

function keyDot({ x, y }, index, scheme, radius) {
  const owner = session.lab.current.keys[index][scheme];
  return h("circle.key", { class: [hasMoved(index, scheme) && "has-moved"], style: hue(owner), cx: x, cy: y, r: radius });
}

function ringPicture({ points, keys }) {
  const arcs = points.map(({ position, node }, index) => {
    const from = points.at(index - 1).position - (index === 0 ? 1 : 0);
    return h("path.arc", { style: hue(node), d: arcPath(RING_CENTRE, RING_RADIUS, from, position) });
  });
  const marks = points.length <= 32 && points.map(({ position, node }) => {
    const { x, y } = onCircle(RING_CENTRE, RING_RADIUS, position);
    return h("rect.point", { style: hue(node), x: x - 2, y: y - 13, width: 4, height: 26, transform: `rotate(${360 * position} ${x} ${y})` });
  });
  // The keys are staggered, so that neighbours do not cover each other.
  const order = range(KEYS_DRAWN).sort((a, b) => keys[a].position - keys[b].position);
  const dots = order.map((index, rank) =>
    keyDot(onCircle(RING_CENTRE, RING_RADIUS - 23 - 11 * (rank % 4), keys[index].position), index, "ring", 4));
  return h("svg.lab-picture", { viewBox: "15 15 270 270", role: "img", "aria-label": "The hash ring" }, arcs, marks, dots);
}

function moduloPicture() {
  const place = (index) => ({ x: 42 + 24 * (index % 10), y: 42 + 24 * Math.floor(index / 10) });
  return h("svg.lab-picture", { viewBox: "15 15 270 270", role: "img", "aria-label": "The keys, coloured by their node" },
    range(KEYS_DRAWN).map((index) => keyDot(place(index), index, "modulo", 7)));
}

function schemeCard(title, badge, picture, scheme) {
  const { keys } = session.lab.current;
  const counts = keyCounts(keys, scheme);
  const nodes = [...new Set(session.setup.settings.nodes)];
  const moved = keys.filter((_, index) => hasMoved(index, scheme)).length;
  const busiest = Math.max(...counts.values());
  return h("section.card", h("div.card-head", h("h2", title), badge), picture,
    h("dl.facts.padded",
      h("div", h("dt", "Keys moved as the nodes changed"), h("dd.figure", session.lab.previous ? percent(moved, keys.length) : "–")),
      h("div", h("dt", "Busiest node vs. average"), h("dd.figure", `${((busiest * nodes.length) / keys.length).toFixed(2)}×`))),
    h("div.shares.padded", nodes.map((node) => h("div", { key: node, style: hue(node) }, h("strong", nodeName(node)),
      h("span.meter", h("span", { style: { width: percent(counts.get(node) ?? 0, busiest) } })),
      h("span.muted", percent(counts.get(node) ?? 0, keys.length))))));
}

function ringLab() {
  const { nodes, points } = session.setup.settings;
  const toggle = (node) => changeLab({ nodes: range(RING_NODES).filter((it) => nodes.includes(it) !== (it === node)) });
  return [
    h("section.card.action-bar",
      labRow("Nodes", h("div.choice", range(RING_NODES).map((node) =>
        h("button", { type: "button", "aria-pressed": nodes.includes(node), onclick: () => toggle(node) }, nodeName(node))))),
      labRow("Points per node", choice("Points per node", [1, 4, 16, 64, 128].map((it) => [it, it]), points, (it) => changeLab({ points: it })))),
    h("div.stages", { style: { "--runs": 2 } },
      schemeCard("Hash ring", h("span.badge.good", "Production code"), ringPicture(session.lab.current), "ring"),
      schemeCard("hash mod N", h("span.badge.plain", "For comparison only"), moduloPicture(), "modulo")),
    h("p.muted.small", `The pictures show ${KEYS_DRAWN} of the 1,000 keys. A key with a dark outline has just moved.`),
  ];
}

function balanceLab() {
  const { servers, rate } = session.setup.settings;
  const { policies, requests } = session.lab.current;
  const speeds = [[2, "2 ms"], [10, "10 ms"], [50, "50 ms"], [null, "down"]];
  const latency = (ms) => (ms < 100 ? `${ms.toFixed(1)} ms` : `${Math.round(ms).toLocaleString("en")} ms`);
  const best = Math.min(...policies.map((it) => it.p99));
  const row = ({ policy, served, p50, p99 }) => h("tr",
    h("th", { scope: "row" }, policy),
    h("td", h("div.split", served.map((count, node) => count > 0
      && h("span", { style: { ...hue(node), "flex-grow": count } }, count > requests / 7 && `${nodeName(node)} ${percent(count, requests)}`)))),
    h("td", latency(p50)),
    h("td.result", { class: [p99 > 2 * best ? "bad" : "good"] }, latency(p99)));
  return [
    h("section.card.action-bar",
      servers.map((ms, node) => labRow([h("i.swatch", { style: hue(node) }), `${nodeName(node)} needs`],
        choice(`Service time of ${nodeName(node)}`, speeds, ms, (it) => changeLab({ servers: servers.with(node, it) })))),
      labRow("Requests per second", choice("Requests per second", [100, 600, 1500, 3000].map((it) => [it, it]), rate, (it) => changeLab({ rate: it })))),
    h("section.card", h("div.card-head", h("h2", "The same 2,000 requests under each policy"), h("span.badge.good", "Production balancer")),
      h("table.policies", h("thead", h("tr", ["Policy", "Share of requests", "Median", "99th percentile"].map((it) => h("th", it)))),
        h("tbody", policies.map(row)))),
    h("p.muted.small", "The servers are a model: each works on four requests at a time, and queues the rest."),
  ];
}

export function labView() {
  return [
    session.actionError && notice("bad", `That did not work: ${session.actionError}.`),
    session.setup.lab === "ring" ? ringLab() : balanceLab(),
  ];
}
