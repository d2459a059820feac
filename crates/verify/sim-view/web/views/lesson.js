// The panel that guides the learner through a lesson, or configures the sandbox.

import { h } from "../../../../io-host/dashboard/web/lib/dom.js";
import { isSolved } from "../challenges.js";
import { pageData } from "../engine.js";
import { PROTOCOLS } from "../link.js";
import { player } from "../player.js";
import { changeSetup, session, showSolution } from "../session.js";
import { button, choice, dropdown, notice, prose } from "./widgets.js";

/** The current step of a lab. In other lessons, the playhead determines the step. */
const labProgress = { lesson: null, step: 0 };

export const lessonLink = (lesson) => `#lesson=${lesson.id}`;

function currentStep() {
  const { lesson } = session.setup;
  if (session.lab) {
    if (labProgress.lesson !== lesson) Object.assign(labProgress, { lesson, step: 0 });
    return labProgress.step;
  }
  const step = session.stepEnds.findIndex((end) => player.now <= end);
  return step < 0 ? lesson.steps.length : step;
}

async function goToStep(step, isForward) {
  const { lesson } = session.setup;
  if (session.lab) {
    labProgress.step = step;
    return changeSetup({ settings: lesson.steps[step]?.settings ?? session.setup.settings });
  }
  if (session.stepEnds.length === 0) await changeSetup({ commands: lesson.commands });
  const ends = session.stepEnds;
  if (!isForward) return player.seek(ends[step]);
  player.seek(ends[step - 1] + 1000);
  if (step < ends.length) player.play(ends[step]);
}

function endingView(lesson) {
  const next = pageData.lessons[pageData.lessons.findIndex((it) => it.id === lesson.id) + 1];
  const nextLink = (kind) => next && h("a.button", { class: [kind], href: lessonLink(next) }, `Next: ${next.title}`);
  if (!lesson.challenge) {
    return [prose(lesson.conclusion), h("p.muted", "The controls still work, so you can try other faults."), nextLink("primary")];
  }
  const solved = isSolved();
  return [
    h("h2", "Your turn"),
    prose(lesson.challenge.text),
    solved ? notice("good", h("strong", "Solved. "), lesson.challenge.success)
      : h("details", h("summary", "Hint"), prose(lesson.challenge.hint), button("Show a solution", showSolution)),
    nextLink(solved && "primary"),
  ];
}

function lessonPanel() {
  const { lesson } = session.setup;
  const { steps } = lesson;
  const step = currentStep();
  const isStepOver = session.lab || player.now >= session.stepEnds[step];
  const isPlaying = player.until !== null;
  const next = () => {
    if (isStepOver) return goToStep(step + 1, true);
    return isPlaying ? player.seek(session.stepEnds[step]) : player.play(session.stepEnds[step]);
  };
  return [
    h("h1", lesson.title),
    h("div.progress", { role: "img", "aria-label": `Step ${step + 1} of ${steps.length + 1}` },
      [...steps, null].map((_, index) => h("i", { class: [index <= step && "is-done"] }))),
    h("div.narration", { "aria-live": "polite" }, step < steps.length ? prose(steps[step].text) : endingView(lesson)),
    h("div.controls",
      button("Back", () => goToStep(step - 1, false), { isDisabled: step === 0 }),
      step < steps.length && button(isStepOver ? "Next" : isPlaying ? "Skip" : "Continue", next, { kind: "primary" }),
      step > 0 && button("Start over", () => goToStep(0, false), { kind: "quiet" })),
  ];
}

function sandboxPanel() {
  const { protocols, nodes, seed, bug } = session.setup;
  const all = Object.keys(PROTOCOLS);
  const bugs = pageData.lessons.filter((it) => it.bug && (it.isGeneral || it.protocols[0] === protocols[0]));
  const restart = (changes) => changeSetup({ commands: [], ...changes });
  return [
    h("h1", "Sandbox"),
    h("p", "Press Play, then write some keys and break things. You can go back in time and try something else."),
    choice("Protocol", [...Object.entries(PROTOCOLS), [String(all), "All three"]], String(protocols),
      (it) => changeSetup({ protocols: it.split(","), bug: null })),
    h("div.controls",
      choice("Cluster size", [3, 5].map((it) => [it, `${it} nodes`]), nodes, (it) => restart({ nodes: it })),
      button("Another seed", () => changeSetup({ seed: seed + 1 }), { title: `Seed ${seed} decides the exact timings.` })),
    protocols.length === 1 && dropdown("Bug", [["", "none"], ...bugs.map((it) => [it.bug, it.title])], bug ?? "",
      (it) => changeSetup({ bug: it || null })),
    h("div.controls", button("Undo all actions", () => restart({}))),
  ];
}

function scenarioView([{ scenario, protocol }]) {
  return h("details.small", h("summary", "Share or rerun this scenario"),
    h("p", "The address of this page contains the whole scenario. To run it in a terminal, save this as scenario.txt:"),
    h("pre", scenario),
    h("div.command", h("code", `trimaran sim run scenario.txt --seed ${session.setup.seed} --protocol ${protocol}`)));
}

export function panelView() {
  return h("aside.card.panel",
    session.setup.lesson.steps ? lessonPanel() : sandboxPanel(),
    !session.lab && !session.setup.bug && scenarioView(player.runs));
}
