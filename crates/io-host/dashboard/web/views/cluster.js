// The cluster view. Shows a keyspace's hash ring and the members by zone, followed by member and shard tables.

import { cluster } from "../data/cluster.js";
import { h } from "../lib/dom.js";
import { capital, count, duration, millis, number, size, some } from "../lib/format.js";
import { go } from "../lib/route.js";
import { command, trimaran } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import { SLOTS, SPACED_MAX, holdersOf, ring, roleOf, slotsOf } from "../parts/ring.js";
import { badge, card, choice, empty, heading, meter, notice, numberedPager, select, table } from "../parts/widgets.js";

/**
 * The number of distinguishable colours. Larger clusters are coloured by zone, or not at all if there are too many
 * zones.
 */
const HUES = 6;
const PAGE_SHARDS = 16;
const LINKS_LISTED_MAX = 4;
/** Clusters with more nodes than this use compact tiles. */
const NODES_DETAILED_MAX = 9;

export default class Cluster {
  #keyspace;
  /** The ID of the selected node. Indexes are not used because they change with the membership. */
  #nodeId = null;
  #shard = null;
  #pointed = null;
  #filter = "all";
  #first = 0;

  open({ keyspace }) {
    this.#keyspace = keyspace ?? cluster.value.keyspaces.toSorted((a, b) => b.shards.length - a.shards.length)[0]?.name;
    [this.#shard, this.#pointed, this.#first] = [null, null, 0];
  }

  draw() {
    const { health, nodes, keyspaces, rebuild } = cluster.value;
    const keyspace = keyspaces.find((it) => it.name === this.#keyspace) ?? keyspaces[0];
    const [index, shard] = [nodes.findIndex((it) => it.id === this.#nodeId), this.#pointed ?? this.#shard];
    const focus = { node: index < 0 ? null : index, shard: keyspace?.shards[shard] ? shard : null };
    // Very thin sectors are not coloured, since the colours would blur together.
    const hueOf = keyspace?.shards.length > SPACED_MAX ? () => "hue-0" : hues(nodes);
    const handlers = { onpoint: (it) => (this.#pointed = it), onchoose: (it) => this.#choose(it) };
    return [
      heading(["Cluster", h("small", capital(health.sentence))], keyspace &&
        select("Keyspace", keyspaces.map((it) => it.name), keyspace.name, (it) => go("cluster", { keyspace: it }))),
      rebuild && (rebuild.is_running || rebuild.keyspace === keyspace?.name) && rebuildNotice(rebuild),
      keyspace && h("section.card.map", { "aria-label": "Ring" },
        h("div.ring-side",
          h("div.ring-box",
            ring(keyspace, nodes, focus, hueOf, handlers),
            h("div.ring-centre", centre(keyspace, focus.shard, nodes))),
          legend()),
        this.#zones(nodes, keyspace, hueOf)),
      card("Members", null, nodesTable(nodes, this.#nodeId), command(trimaran(["status"]))),
      keyspace && this.#shards(keyspace, nodes, focus, hueOf),
    ];
  }

  /** Selects a shard, and switches the table to the page that contains it. */
  #choose(shard) {
    this.#shard = shard === this.#shard ? null : shard;
    if (this.#shard === null || this.#nodeId !== null) return;
    [this.#filter, this.#first] = ["all", shard - (shard % PAGE_SHARDS)];
  }

  #zones(nodes, keyspace, hueOf) {
    const zones = [...Map.groupBy(nodes.keys(), (index) => nodes[index].zone ?? "")];
    zones.sort(([a], [b]) => a.localeCompare(b));
    return h("div.zones", { class: [nodes.length > NODES_DETAILED_MAX && "compact"] },
      zones.map(([zone, members]) => h("div.zone", { key: zone },
        h("h2", zone ? `Zone ${zone}` : zones.length > 1 ? "No zone" : "Members"),
        h("div.tiles", members.map((index) => this.#tile(nodes[index], index, keyspace, hueOf(index)))))),
      cluster.value.keyspaces.length > 1 ? h("p.muted.small", "Select a member to see its shards.") : [
        h("p.muted.small", "The default keyspace has a single shard. To create a sharded keyspace, run:"),
        command(trimaran(["keyspace", "create", "orders", "--shards", "12"])),
      ]);
  }

  #tile(node, index, { shards }, hue) {
    const leads = shards.filter((it) => it.leader === index).length;
    const holds = shards.filter((it) => it.voters.includes(index)).length;
    const onclick = () => ([this.#nodeId, this.#first] = [this.#nodeId === node.id ? null : node.id, 0]);
    return h("button.tile", { key: node.id, type: "button", class: [hue, !node.is_up && "down"], onclick,
      "aria-pressed": this.#nodeId === node.id },
    node.is_up ? h("i.swatch") : icon("bad"),
    h("b", node.name),
    h("span.share", node.is_up ? `leads ${number(leads)} · holds ${number(holds)}` : node.health),
    meter(node.is_up ? leads / shards.length : 0));
  }

  #shards({ name, shards }, nodes, focus, hueOf) {
    const isUnsettled = (it) => it.leader === null || it.is_moving || it.voters.some((node) => !nodes[node]?.is_up);
    const rows = shards.map((it, index) => ({ ...it, index }))
      .filter((it) => focus.node === null || holdersOf(it).includes(focus.node))
      .filter((it) => this.#filter !== "unsettled" || isUnsettled(it));
    if (this.#filter === "busiest") rows.sort((a, b) => b.reads + b.writes - a.reads - a.writes);
    const first = this.#first < rows.length ? this.#first : 0;
    const columns = shardColumns(shards.length, nodes, hueOf);
    const rowProps = (it) => ({ key: it.index, class: [it.index === focus.shard && "chosen"] });
    const filters = { all: "All", busiest: "Busiest", unsettled: "Needs attention" };
    return card(`Shards of ${name}${focus.node === null ? "" : ` on ${nodes[focus.node].name}`}`,
      [numberedPager(first, PAGE_SHARDS, rows.length, (it) => (this.#first = it)),
        shards.length > 1 && choice("Shards", filters, this.#filter, (it) => ([this.#filter, this.#first] = [it, 0]))],
      rows.length === 0 ? empty("No matching shards")
        : table("Shards", columns, rows.slice(first, first + PAGE_SHARDS), rowProps),
      command(trimaran(name === "default" ? ["status"] : ["shard", "list", name])));
  }
}

/** Returns a function that maps a node index to its colour class. */
function hues(nodes) {
  const groups = nodes.map((it) => (nodes.length <= HUES ? it.name : it.zone ?? ""));
  const distinct = [...new Set(groups)].sort();
  return (index) => `hue-${distinct.length <= HUES ? Math.max(0, distinct.indexOf(groups[index])) : 0}`;
}

function centre({ name, shards, protocol, replicas, led, moving }, index, nodes) {
  if (index === null) {
    return [
      h("span", name),
      h("b", count(shards.length, "shard")),
      h("span", `${protocol} · ${count(replicas, "replica")}`),
      led < shards.length ? badge("bad", `${number(shards.length - led)} without a leader`)
        : moving > 0 ? badge("info", `${number(moving)} moving`, "arrow") : h("span", `${number(SLOTS)} slots`),
    ];
  }
  const shard = shards[index];
  return [
    h("span", `slots ${slotsOf(index, shards.length).map(number).join("–")}`),
    h("b", `Shard ${index}`),
    h("span", shard.leader === null ? "no leader" : `led by ${nodes[shard.leader].name}`),
    h("span", `${count(shard.keys, "key")} · ${size(shard.bytes)}`),
  ];
}

function legend() {
  const entries = { leader: "Leader", follower: "Follower", incoming: "Moving in", down: "Down" };
  return h("ul.legend", Object.entries(entries).map(([role, text]) => h("li", h("i", { class: [role] }), text)));
}

function nodesTable(nodes, chosenId) {
  return table("Members", [
    { title: "Member", cell: (it) => [h("b", it.name), note(it.address)] },
    { title: "State", cell: (it) => [nodeState(it), note(it.zone && `zone ${it.zone}`)] },
    { title: "Leads", isNumber: true, cell: (it) => [number(it.leads), note(it.shards && `of ${number(it.shards)}`)] },
    { title: "Lag", isNumber: true, cell: (it) => number(it.behind) },
    { title: "Links", cell: (it) => links(it, nodes, it.id === chosenId) },
    { title: "Sync p99", isNumber: true, cell: (it) => millis(it.sync_p99_ms) },
    { title: "Memory", isNumber: true,
      cell: (it) => [size(it.memory_bytes), note(it.is_up && `${size(it.data_bytes)} data`)] },
    { title: "Disk", cell: (it) => [disk(it), it.is_up && it.encryption !== "plain" && note(it.encryption)] },
    { title: "Uptime", isNumber: true, cell: (it) => [duration(it.uptime_s), note(it.version)] },
  ], nodes, (it) => ({ key: it.id, class: [it.id === chosenId && "chosen"] }));
}

/** Renders the secondary line of a table cell. */
function note(text) {
  return Boolean(text) && h("div.muted.small", text);
}

function nodeState({ role, health, mode }) {
  const tone = { up: "plain", down: "bad" }[health] ?? "warn";
  return [badge(tone, capital(health)), note(mode === "active" ? role : `${role}, ${mode}`)];
}

function links(node, nodes, showsAll) {
  const all = node.links ?? [];
  const [up, down] = [all.filter((it) => it.is_up), all.filter((it) => !it.is_up)];
  const slowest = Math.max(...up.map((it) => it.round_trip_ms));
  return h("div.links.peers",
    all.length === 0 && number(null),
    down.length > 0 && badge("bad", `${some(down.map((it) => nodes[it.to]?.name), showsAll ? Infinity : 3)} down`),
    showsAll || all.length <= LINKS_LISTED_MAX
      ? up.map((it) => h("span", h("span.muted", nodes[it.to]?.name), ` ${millis(it.round_trip_ms)}`))
      : up.length > 0 && h("span", `${up.length} up, at most ${millis(slowest)}`));
}

function disk({ disk_bytes, disk_free_bytes }) {
  if (!disk_bytes) return number(null);
  const used = 1 - disk_free_bytes / disk_bytes;
  return [meter(used, used > 0.9 && "bad"), note(`${size(disk_free_bytes)} free`)];
}

function shardColumns(shards, nodes, hueOf) {
  const replica = (shard, index) => {
    const role = roleOf(shard, index, nodes);
    const remark = { down: " (down)", incoming: " (moving in)" }[role]
      ?? (shard.is_moving && !shard.nodes.includes(index) && " (moving out)");
    return h("span.replica", { class: [role, hueOf(index)] },
      role === "leader" && icon("leader"), nodes[index]?.name, remark);
  };
  return [
    { title: "Shard", cell: (it) => h("b", String(it.index)) },
    { title: "Slots", cell: (it) => h("span.muted", slotsOf(it.index, shards).map(number).join("–")) },
    { title: "Leader", cell: (it) => (it.leader === null ? badge("bad", "None") : replica(it, it.leader)) },
    { title: "Other replicas", cell: (it) => holdersOf(it).slice(1).map((index) => replica(it, index)) },
    { title: "Term", isNumber: true, cell: (it) => number(it.term) },
    { title: "Keys", isNumber: true, cell: (it) => number(it.keys) },
    { title: "Size", isNumber: true, cell: (it) => size(it.bytes) },
    { title: "Reads/s", isNumber: true, cell: (it) => number(it.reads) },
    { title: "Writes/s", isNumber: true, cell: (it) => number(it.writes) },
  ];
}

/** Shows the progress of the running rebuild, or the result of the last one. */
function rebuildNotice({ keyspace, is_running, text, copied }) {
  return notice("info", `${is_running ? "Rebuilding" : "Last rebuild of"} ${keyspace}:`, `${text}.`,
    copied !== null && meter(copied));
}
