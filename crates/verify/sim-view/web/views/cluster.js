// Draws the nodes, the links between them, and the messages in flight.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { player } from "../player.js";
import { activeAt, messagesAt, nodeName, nodesAt, range } from "../recording.js";
import { session } from "../session.js";
import { arcPath, hue, onCircle } from "./widgets.js";

const NODE_RADIUS = 27;
const CLIENT_RADIUS = 21;
/** Messages keep to the right of a link, so that the two directions do not collide. */
const LANE_OFFSET = 7;

/** Places the nodes on a circle around the client. */
function layout(count) {
  const centre = { x: 190, y: count === 3 ? 184 : 160 };
  const radius = count === 3 ? 134 : 113;
  return { centre, places: range(count).map((node) => onCircle(centre, radius, node / count)) };
}

/** Returns the point at `fraction` of the way between the edges of two nodes. */
function along(from, to, fraction, offset = 0) {
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const [dx, dy] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const margin = NODE_RADIUS + 7;
  const distance = margin + fraction * (length - 2 * margin);
  return { x: from.x + dx * distance - dy * offset, y: from.y + dy * distance + dx * offset, dx, dy };
}

function linkView(places, one, other, faults) {
  const kinds = faults.filter((it) => [one, other].includes(it.from) && [one, other].includes(it.to)).map((it) => it.kind);
  const kind = kinds.includes("cut") ? "cut" : kinds[0];
  const [from, to, middle] = [places[one], places[other], along(places[one], places[other], 0.5)];
  return h("g.wire", { class: [kind && `is-${kind}`] },
    h("line", { x1: from.x, y1: from.y, x2: to.x, y2: to.y }),
    kind && h("text.halo", { x: middle.x, y: middle.y + 4 }, kind === "cut" ? "✕" : kind));
}

function nodeView(run, state, place, centre) {
  const { node, role, term, heardAt, timeout } = state;
  const isActive = (list) => role !== "down" && activeAt(list, player.now).some((it) => it.node === node);
  const isPaused = isActive(run.pauses);
  const silence = session.setup?.showsTimers && timeout && !isPaused ? (player.now - heardAt) / timeout : 0;
  const isAbove = place.y < centre.y - 80;
  const isStarting = role === "non-voting" && nodesAt(run, player.now).every((it) => it.term === 0);
  const status = isPaused ? "paused" : isStarting ? "starting" : role;
  return h("g.node", { class: [`is-${role}`, isPaused && "is-paused"], style: hue(term), transform: `translate(${place.x} ${place.y})` },
    h("circle", { r: NODE_RADIUS }),
    silence > 0 && h("path.timer", { d: arcPath({ x: 0, y: 0 }, NODE_RADIUS + 4, 0, Math.min(silence, 1)) }),
    h("text.name", { y: term > 0 ? -2 : 5 }, nodeName(node)),
    term > 0 && h("text.term", { y: 12 }, `${run.term} ${term}`),
    h("text.role.halo", { y: isAbove ? -NODE_RADIUS - 9 : NODE_RADIUS + 18 }, status, isActive(run.syncs) && " · saving"));
}

function selectMessage(run, message) {
  player.seek();
  session.selection = { run, message };
}

function messageView(run, message, places) {
  const progress = (player.now - message.at) / (message.arrives - message.at);
  // A lost message fades out halfway.
  const { x, y, dx, dy } = along(places[message.from], places[message.to], message.isLost ? progress / 2 : progress, LANE_OFFSET);
  const select = () => selectMessage(run, message);
  return h("g.message", {
    key: message.id,
    class: [`is-${message.kind}`, session.selection?.message === message && "is-selected"],
    style: { opacity: message.isLost ? 1 - 0.7 * progress : 1, ...(message.entryTerm !== null && hue(message.entryTerm)) },
    transform: `translate(${x} ${y})`,
    role: "button",
    tabindex: 0,
    "aria-label": `${message.name} from ${nodeName(message.from)} to ${nodeName(message.to)}`,
    onpointerdown: select,
    onkeydown: (event) => event.key === "Enter" && select(),
  },
  h("circle.target", { r: 14 }),
  h("path", { d: "M8 0L-6 6L-3 0L-6 -6Z", transform: `rotate(${(Math.atan2(dy, dx) * 180) / Math.PI})` }));
}

/** Names the messages beside their links. The labels stay in place, so that they never cover a node. */
function messageLabels(run, messages, places, centre) {
  const lanes = new Map();
  for (const message of messages.filter((it) => it.kind !== "heartbeat")) {
    const { from, to } = message;
    // The links that cross the middle of a larger cluster have no room for labels.
    const isOuter = [1, places.length - 1].includes(Math.abs(from - to));
    if (isOuter && !lanes.has(`${from} ${to}`)) lanes.set(`${from} ${to}`, message);
  }
  return [...lanes.values()].map((message) => {
    const { from, to, name, fields } = message;
    const isRejection = fields.some(([field, value]) => field === "success" && value === "false");
    const middle = along(places[from], places[to], 0.5);
    const side = Math.sign(Math.round(middle.x - centre.x));
    const isSecond = from > to && lanes.has(`${to} ${from}`);
    const y = middle.y + (side === 0 ? 24 : -4) + (isSecond ? (side === 0 ? -38 : -14) : 0);
    const style = { "text-anchor": ["end", "middle", "start"][side + 1], cursor: "pointer" };
    return h("text.halo", { x: middle.x + 18 * side, y, style, onpointerdown: () => selectMessage(run, message) }, isRejection ? "rejected" : name);
  });
}

export function clusterView(run, nodes) {
  const { centre, places } = layout(run.nodes);
  const faults = activeAt(run.links, player.now);
  const messages = messagesAt(run, player.now, player.showsHeartbeats);
  const waitingOn = new Set(activeAt(run.calls, player.now).map((it) => it.node));
  const summary = nodes.map((it) => `${nodeName(it.node)} is ${it.role}`).join(", ");
  return h("svg.cluster", { viewBox: "-10 -8 400 322", role: "group", "aria-label": summary },
    places.flatMap((_, other) => range(other).map((one) => linkView(places, one, other, faults))),
    [...waitingOn].map((node) => h("line.request", { key: node, x1: centre.x, y1: centre.y, x2: places[node].x, y2: places[node].y })),
    h("g.client", { transform: `translate(${centre.x} ${centre.y})` }, h("circle", { r: CLIENT_RADIUS }), h("text", { y: 4 }, "client")),
    nodes.map((state) => nodeView(run, state, places[state.node], centre)),
    messageLabels(run, messages, places, centre),
    messages.map((message) => messageView(run, message, places)));
}
