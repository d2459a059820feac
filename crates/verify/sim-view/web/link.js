// Converts between the URL fragment and a setup, which is everything needed to reproduce what is on the screen.
// A fragment contains only what differs from its lesson, as in `#lesson=elections&v=1.0.0&do=2000ms+kill+n1&t=2500`.

import { pageData } from "./engine.js";

export const PROTOCOLS = { raft: "Raft", paxos: "Multi-Paxos", zab: "Zab" };
const LINK_LENGTH_MAX = 8000;

const SANDBOX = { id: "sandbox", protocols: ["raft"], nodes: 3, seed: 1, commands: [], bug: null };

/** Thrown for a link that was made with another version, in which the same commands may have other results. */
export class OutdatedLink extends Error {}

function wholeNumber(fields, name, min, max) {
  const text = fields.get(name);
  if (text === null) return undefined;
  if (!/^\d+$/.test(text) || +text < min || +text > max) throw new Error(`“${name}” must be a number from ${min} to ${max}`);
  return +text;
}

/** Returns the setup that a fragment describes, or null for the home page. Throws if the fragment is invalid. */
export function parseLink(fragment) {
  if (fragment.length > LINK_LENGTH_MAX) throw new Error("the link is too long");
  const fields = new URLSearchParams(fragment.replace(/^#/, ""));
  if (fields.size === 0) return null;
  const id = fields.get("lesson");
  const found = id === SANDBOX.id ? SANDBOX : pageData.lessons.find((it) => it.id === id);
  if (!found) throw new Error(id ? `there is no lesson “${id}”` : "the link does not name a lesson");
  if (fields.has("v") && fields.get("v") !== pageData.version) {
    throw new OutdatedLink(`the link was made with version ${fields.get("v")}, but this is ${pageData.version}`);
  }
  const lesson = { ...SANDBOX, ...found };
  const setup = { ...lesson, lesson, time: wholeNumber(fields, "t", 0, 100_000) * 1000 };
  if (fields.has("do")) setup.commands = fields.get("do").split(",").filter(Boolean);
  if (fields.has("lab")) setup.settings = parseSettings(fields.get("lab"), lesson.settings);
  if (id !== SANDBOX.id) return setup;

  setup.protocols = [...new Set(fields.get("protocols")?.split(",") ?? lesson.protocols)];
  if (!setup.protocols.every((it) => Object.hasOwn(PROTOCOLS, it))) throw new Error("the protocols are raft, paxos and zab");
  setup.nodes = wholeNumber(fields, "nodes", 1, 5) ?? lesson.nodes;
  setup.seed = wholeNumber(fields, "seed", 0, 1e9) ?? lesson.seed;
  setup.bug = fields.get("bug");
  if (setup.bug && setup.protocols.length > 1) throw new Error("a bug can only be shown with one protocol");
  return setup;
}

/** Parses the settings of a lab. The engine validates their values. */
function parseSettings(text, defaults) {
  try {
    const settings = JSON.parse(text);
    if (Object.keys(settings).join() === Object.keys(defaults).join()) return settings;
  } catch {
    // Reported below.
  }
  throw new Error("the lab's settings are invalid");
}

export function formatLink(setup, time) {
  const { lesson } = setup;
  const fields = new URLSearchParams({ lesson: lesson.id });
  for (const [name, key] of [["protocols"], ["nodes"], ["seed"], ["bug"], ["do", "commands"]]) {
    const [value, original] = [setup, lesson].map((it) => String(it[key ?? name] ?? ""));
    if (value !== original) fields.set(name, value);
  }
  if (setup.settings !== lesson.settings) fields.set("lab", JSON.stringify(setup.settings));
  if (fields.size > 1) fields.set("v", pageData.version);
  if (time) fields.set("t", Math.ceil(time / 1000));
  return `#${fields}`.replaceAll("%2C", ",");
}
