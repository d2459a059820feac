// Lists the hosts in the Consul catalog with their agent status, worst first.

import { h } from "../../lib/dom.js";
import { count, number, shortened } from "../../lib/format.js";
import { go } from "../../lib/route.js";
import { badge, choice, empty, notice, search, table } from "../../parts/widgets.js";
import { foot, poll, problems, statusBadge } from "./shared.js";

/** Each request scans the whole catalog, so larger catalogs are polled less often. */
const PAUSE_MS_PER_HOST = 2;
const OUTPUT_SHOWN_MAX = 120;

const STATES = {
  failed: { tone: "bad", label: "Failed", meaning: "The host's services are critical, and its sessions have been invalidated" },
  silent: { tone: "bad", label: "Unresponsive", meaning: "The host's services are critical, but its sessions remain" },
  spared: { tone: "warn", label: "Presumed alive", meaning: "Treated as alive because most agents are unresponsive" },
  alive: { tone: "good", label: "Alive", meaning: "The agent is sending heartbeats" },
  none: { tone: "plain", label: "No agent", meaning: "The host was registered directly in the catalog" },
  left: { tone: "plain", label: "Left", meaning: "The agent left the cluster, or was forced to leave" },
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
        page.counts.spared > 0 && notice("warn", "Fewer than half of the agents are sending heartbeats.",
          "The others are presumed alive for ten minutes. Check the network between the hosts and the servers."),
        page.total === 0 ? empty(text || state ? "No matching hosts" : "No hosts to show")
          : table("Hosts", COLUMNS, page.hosts, (it) => ({ key: page.hosts.indexOf(it) })),
        foot(this.#list, parameters, count(page.total, "host")),
      ]);
  }
}

/** Returns the filter options: each state that at least one host is in, with its count. */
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
