// The playback controls, and the actions that the learner can take.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { player, SPEEDS } from "../player.js";
import { activeAt, nodeName, nodesAt, range, seconds } from "../recording.js";
import { perform, session } from "../session.js";
import { button, choice, dropdown, notice } from "./widgets.js";

const LEVELS = ["linearizable", "session", "bounded", "eventual"];
const MARKS_MAX = 200;

/** The values in the action bar. `value` is null until the learner types one. */
const draft = { node: 0, peer: 1, key: "x", value: null, level: LEVELS[0], client: "bob" };

export function transportView() {
  const isPlaying = player.until !== null;
  const [run] = player.runs;
  run.marks ??= run.captions.filter((it) => it.tone !== "plain" && it.tone !== "info").slice(0, MARKS_MAX);
  return h("div.card.transport",
    button("‹", () => player.stepBack(), { "aria-label": "Previous event", title: "Previous event (←)" }),
    button(isPlaying ? "Pause" : "Play", () => player.toggle(), { kind: "play", title: "Play or pause (space)" }),
    button("›", () => player.stepForward(), { "aria-label": "Next event", title: "Next event (→)" }),
    h("div.timeline",
      run.marks.map(({ at, tone }) => h("i", { class: [tone], style: { left: `${(100 * at) / player.end}%` } })),
      h("input", {
        type: "range", min: 0, max: player.end, step: 1000, value: String(Math.round(player.now / 1000) * 1000),
        "aria-label": "Simulated time", "aria-valuetext": seconds(player.now),
        oninput: (event) => player.seek(+event.target.value),
      })),
    h("time.mono", seconds(player.now)),
    choice("Speed", SPEEDS.map((it) => [it, `${it}×`]), player.speed, (speed) => (player.speed = speed)),
    h("label.toggle", h("input", {
      type: "checkbox", key: String(player.showsHeartbeats), checked: player.showsHeartbeats,
      onchange: (event) => player.showHeartbeats(event.target.checked),
    }), "Heartbeats"));
}

function textField(label, value, oninput) {
  const props = { value, maxlength: 5, pattern: "[A-Za-z0-9]+", required: true, "aria-label": label, placeholder: label };
  return h("input.word", { ...props, oninput: (event) => oninput(event.target.value) });
}

function actionRow(title, ...content) {
  return h("div.action-row", { role: "group", "aria-label": title }, h("span.muted", title), h("div.controls", content));
}

function requestActions(node) {
  // Each write gets a new value by default, so that a read shows which write it saw.
  const count = player.runs[0].calls.filter((it) => it.at <= player.now && it.request.op === "put").length;
  const value = draft.value ?? String(count + 1);
  const write = async () => {
    draft.value = null;
    await perform(`put ${node} ${draft.key} ${value}`);
  };
  return actionRow(`Ask ${node}`,
    textField("key", draft.key, (key) => (draft.key = key)), "=", textField("value", value, (it) => (draft.value = it)),
    button("Write", write),
    button("Read", () => perform(`get ${node} ${draft.key} ${draft.level}`)),
    dropdown("Read level", LEVELS.map((it) => [it, it]), draft.level, (level) => (draft.level = level)));
}

function lockActions(node) {
  const { client } = draft;
  const value = `${client[0]}${player.runs[0].calls.filter((it) => it.at <= player.now).length}`;
  return actionRow("Lock",
    choice("Client", ["alice", "bob"].map((it) => [it, it]), client, (it) => (draft.client = it)),
    button("Acquire", () => perform(`lock ${node} ${client}`)),
    button("Stall", () => perform(`stall ${node} ${client}`)),
    button("Write with token", () => perform(`store ${node} ${client} ${value} fenced`)),
    button("Write without", () => perform(`store ${node} ${client} ${value}`)));
}

export function actionsView() {
  const nodes = nodesAt(player.runs[0], player.now);
  draft.node = Math.min(draft.node, nodes.length - 1);
  const peers = range(nodes.length).filter((it) => it !== draft.node);
  if (!peers.includes(draft.peer)) draft.peer = peers[0];
  const [node, peer] = [draft.node, draft.peer].map(nodeName);
  const isDown = nodes[draft.node].role === "down";
  const action = (label, command, title, isDisabled) => button(label, () => perform(command), { title, isDisabled });
  const hasFaults = activeAt(player.runs[0].links, player.now).length > 0;
  return h("section.card.action-bar", { "aria-label": "Actions" },
    actionRow("Node", choice("Node", nodes.map((it) => [it.node, nodeName(it.node)]), draft.node, (it) => (draft.node = it)),
      action("Kill", `kill ${node}`, "Kill the process. The operating system still writes its data to disk.", isDown),
      action("Restart", `start ${node}`, "Start the process again.", !isDown),
      action("Pause 2 s", `pause ${node} 2s`, "Freeze the process, as a long garbage collection would.", isDown),
      action("Cut power", `power ${node}`, "Writes that have not been synced may be lost.", isDown),
      action("Wipe", `lose ${node}`, "Stop the node and destroy its disk."),
      action("Slow disk", `slow ${node} 3s`, "Make each sync twenty times slower for 3 s.", isDown)),
    session.setup.showsLocks ? lockActions(node) : requestActions(node),
    peers.length > 0 && actionRow("Network",
      action(`Isolate ${node}`, `cut ${node}`, "Cut all links of this node."),
      dropdown(`Link ${node} to`, peers.map((it) => [String(it), nodeName(it)]), String(draft.peer), (it) => (draft.peer = +it)),
      action("Cut", `cut ${node} ${peer}`, "Drop all messages on this link."),
      action("Slow", `delay ${node} ${peer} 800ms`, "Delay the messages on this link by up to 800 ms."),
      action("Heal all", "heal", "End all network faults.", !hasFaults)),
    actionRow("All nodes",
      action("Cut all power", "power all", "Every node loses power at the same time."),
      action("Restart all", "start all", "Start every node that is down.", nodes.every((it) => it.role !== "down")),
      player.until === null && h("span.muted.small", "Actions happen at the playhead. Press Play to see their effect.")),
    session.actionError && notice("bad", `That did not work: ${session.actionError}.`));
}
