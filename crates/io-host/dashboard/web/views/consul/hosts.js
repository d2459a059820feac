// The hosts of Consul's catalog with the states of their agents, the worst first.

import { h } from "../../lib/dom.js";
import { count, number, shortened } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { badge, choice, empty, notice, search, table } from "../../parts/widgets.js";
import { foot, poll, problems, statusBadge } from "./shared.js";

/** Each read visits the whole catalog, so a large one is read less often. */
const PAUSE_MS_PER_HOST = 2;
const OUTPUT_SHOWN_MAX = 120;

const STATES = {
  failed: { tone: "bad", label: "Failed", meaning: "Its services are critical, and its sessions have ended" },
  silent: { tone: "bad", label: "Silent", meaning: "Its services are critical, and its sessions go on" },
  spared: { tone: "warn", label: "Not heard, spared", meaning: "It counts as alive while most agents are not heard" },
  alive: { tone: "good", label: "Alive", meaning: "The servers hear its heartbeats" },
  none: { tone: "plain", label: "No agent", meaning: "It was written to the catalog directly" },
  left: { tone: "plain", label: "Left", meaning: "It has left, or was forced to" },
};

const COLUMNS = [
  { title: "Host", cell: (it) => h("code", it.name) },
  { title: "Agent", cell: (it) => drawState(STATES[it.state]) },
  { title: "Address", cell: (it) => h("code", it.address) },
  { title: "Services", cell: (it) => number(it.services), isNumber: true },
  { title: "Worst check", cell: (it) => drawCheck(it.worst_check) },
];

export class Hosts {
  #list;

  open({ search, state, first }, changed) {
    if (!changed("search", "state", "first")) return;
    this.close();
    this.#list = poll("hosts", { search }, { state, first }, (page) => page.all * PAUSE_MS_PER_HOST);
  }

  close() {
    this.#list?.stop();
  }

  draw(parameters) {
    const { search: text, state = "" } = parameters;
    const page = this.#list.value;
    const select = (changes) => go("consul", { show: "hosts", search: text, state, ...changes });
    return h("section.card.hosts", { key: "hosts", "aria-label": "Hosts" },
      h("div.toolbar",
        search("Find a name or an address", text ?? "", (it) => select({ search: it })),
        page && choice("State", options(page.counts, state), state, (it) => select({ state: it }))),
      problems(this.#list, "hosts"),
      page && [
        page.counts.spared > 0 && notice("warn", "The servers hear less than half of the agents.",
          "The others count as alive for ten minutes. Check the network between hosts and servers."),
        page.total === 0 ? empty(text || state ? "No such hosts" : "No hosts to show")
          : table("Hosts", COLUMNS, page.hosts, (it) => ({ key: page.hosts.indexOf(it) })),
        foot(this.#list, parameters, count(page.total, "host")),
      ]);
  }
}

/** The states that occur, with their counts. */
function options(counts, chosen) {
  const all = Object.values(counts).reduce((sum, it) => sum + it);
  const offered = Object.entries(STATES).filter(([state]) => counts[state] > 0 || state === chosen);
  const labels = offered.map(([state, { label }]) => [state, `${label} ${number(counts[state])}`]);
  return { "": `All ${number(all)}`, ...Object.fromEntries(labels) };
}

function drawState({ tone, label, meaning }) {
  return h("span", { title: meaning }, badge(tone, label));
}

function drawCheck(check) {
  if (!check) return h("span.muted", "No checks");
  const { status, name, id, output } = check;
  return h("div.worst", statusBadge(status), status !== "passing" &&
    h("span", name || id, " ", h("span.muted", shortened(output.trim(), OUTPUT_SHOWN_MAX))));
}
