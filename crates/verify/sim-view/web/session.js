// Holds the current setup and its results, and reruns it after each action.

import { redraw } from "../../../io-host/dashboard/web/lib/dom.js";
import { askEngine, pageData } from "./engine.js";
import { formatLink, parseLink } from "./link.js";
import { player } from "./player.js";
import { prepareRun } from "./recording.js";

/** The URL is updated at most this often while the user scrubs, because browsers limit the rate. */
const LINK_DELAY_MS = 200;

export const session = {
  /** The current setup, or null on the home page. */
  setup: null,
  /** The engine's responses for a lab: the current one, and the one before the last change. */
  lab: null,
  /** The time at which each step of the lesson ends. Empty once the learner has changed its story. */
  stepEnds: [],
  /** The message or log entry that is being inspected. */
  selection: null,
  /** The reason why the link cannot be shown at all. */
  linkError: null,
  /** The reason why the last action was not performed. */
  actionError: null,
  isLoading: false,
};

let generation = 0;
let linkTimer;
/** The fragment of the URL that describes what is being shown. */
let shownLink = "";

/** Returns the time of a command such as `1500ms kill n1`. */
export const commandTime = (command) => parseInt(command) * (/^\s*\d+ms/.test(command) ? 1e3 : 1e6);

/** Returns the time of the learner's first command, or Infinity if there is none. */
export function takeoverTime() {
  const { commands, lesson } = session.setup;
  const first = commands.find((command, index) => command !== lesson.commands[index]);
  return first ? commandTime(first) : Infinity;
}

function saveLink() {
  clearTimeout(linkTimer);
  // The URL changes before `hashchange` fires. Saving in between would undo the user's navigation.
  if (!session.setup || location.hash !== shownLink) return;
  history.replaceState(null, "", formatLink(session.setup, session.lab ? 0 : player.now));
  shownLink = location.hash;
}

player.onRest = () => {
  clearTimeout(linkTimer);
  linkTimer = setTimeout(saveLink, LINK_DELAY_MS);
};

/** Returns the runs of a setup. A bug is shown next to the same run without it. */
function runAll({ protocols, bug, seed, nodes, commands, checkpointBytes }) {
  const variants = bug ? [bug, null].map((it) => [protocols[0], it]) : protocols.map((it) => [it, null]);
  return Promise.all(variants.map(async ([protocol, mutant]) => {
    const run = await askEngine({ kind: "run", protocol, bug: mutant, seed, nodes, commands, checkpointBytes });
    const variant = bug && (mutant ? "with the bug" : "without the bug");
    return prepareRun({ ...run, variant });
  }));
}

/**
 * Finds the end of each step. `until` is a time in milliseconds, or a part of the caption that ends the step, or a list
 * with such a part for each run. `tests/lessons.rs` checks that the captions occur.
 */
function findStepEnds(steps, runs) {
  let previous = -1;
  return steps.map(({ until }) => {
    const find = (text, run) => runs[run].captions.find((it) => it.at > previous && it.text.includes(text))?.at ?? 0;
    const ends = typeof until === "number" ? [until * 1000] : [until].flat().map(find);
    // Links store whole milliseconds.
    previous = Math.ceil(Math.max(previous + 1, ...ends) / 1000) * 1000;
    return previous;
  });
}

/** Runs a setup and makes it current. Returns false if a newer request has superseded this one. */
async function adopt(setup) {
  const mine = ++generation;
  session.isLoading = true;
  redraw();
  try {
    const result = await (setup.lab ? askEngine({ kind: setup.lab, ...setup.settings }) : runAll(setup));
    if (mine !== generation) return false;
    const isStory = setup.lesson.steps && String(setup.commands) === String(setup.lesson.commands);
    // Moved keys are only of interest if the nodes changed and the points did not.
    const isComparable = setup.lab === "ring" && session.lab && session.setup.settings.points === setup.settings.points
      && String(session.setup.settings.nodes) !== String(setup.settings.nodes);
    session.lab = setup.lab ? { current: result, previous: isComparable ? session.lab.current : null } : null;
    session.stepEnds = isStory && !setup.lab ? findStepEnds(setup.lesson.steps, result) : [];
    Object.assign(session, { setup, selection: null, actionError: null });
    player.setRuns(setup.lab ? [] : result);
    return true;
  } catch (error) {
    if (mine === generation) throw error;
    return false;
  } finally {
    if (mine === generation) session.isLoading = false;
    redraw();
  }
}

/** Shows what the URL describes. */
export async function openLink() {
  generation += 1;
  shownLink = location.hash;
  Object.assign(session, { setup: null, lab: null, linkError: null, isLoading: false });
  player.seek(0);
  try {
    const setup = parseLink(location.hash);
    if (setup && (await adopt(setup))) {
      const firstLeader = player.runs.map((run) => run.captions.find((it) => it.text.includes("commits"))?.at ?? 0);
      player.showHeartbeats(setup.showsHeartbeats ?? false);
      player.seek(setup.time || (session.stepEnds[0] ?? Math.max(0, ...firstLeader)));
    }
  } catch (error) {
    session.linkError = error;
  }
  redraw();
}

export function openRecorded() {
  player.setRuns(pageData.recorded.runs.map(prepareRun));
  player.seek(pageData.recorded.start);
}

/** Changes the setup. If the engine rejects the change, the old setup stays. Returns true on success. */
export async function changeSetup(changes) {
  try {
    if (!(await adopt({ ...session.setup, ...changes }))) return false;
    saveLink();
    return true;
  } catch (error) {
    session.actionError = error.message;
    return false;
  }
}

let actions = Promise.resolve();

/** Performs a command such as `kill n1` at the playhead. Anything that was scheduled after that is forgotten. */
export function perform(command) {
  // Each action builds on the previous one, so quick clicks have to take turns.
  actions = actions.then(async () => {
    const wasPlaying = player.until !== null;
    player.seek();
    const at = Math.floor(player.now / 1000) + 1;
    const past = session.setup.commands.filter((it) => commandTime(it) <= player.now);
    if (!(await changeSetup({ commands: [...past, `${at}ms ${command}`] }))) return;
    player.seek(at * 1000);
    if (wasPlaying) player.play();
  });
  return actions;
}

/** Replaces the learner's commands with the lesson's solution, and plays it. */
export async function showSolution() {
  const { commands, challenge, lab } = session.setup.lesson;
  if (lab) return changeSetup({ settings: challenge.solution });
  if (!(await changeSetup({ commands: [...commands, ...challenge.solution] }))) return;
  player.seek(commandTime(challenge.solution[0]) - 1000);
  player.play();
}
