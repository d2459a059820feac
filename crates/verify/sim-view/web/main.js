// The playground's entry point: its frame, its home page and its keyboard shortcuts.

import { h, mount } from "../../../io-host/dashboard/web/lib/dom.js";
import { pageData } from "./engine.js";
import { OutdatedLink } from "./link.js";
import { player } from "./player.js";
import { openLink, openRecorded, session } from "./session.js";
import { actionsView, transportView } from "./views/controls.js";
import { labView } from "./views/labs.js";
import { lessonLink, panelView } from "./views/lesson.js";
import { stagesView } from "./views/stage.js";
import { button, capitalise, notice } from "./views/widgets.js";

const SECTIONS = [
  ["lesson", "Lessons", "About two minutes each. They assume no knowledge of distributed systems."],
  ["comparison", "Compare the protocols", "Raft, Multi-Paxos and Zab under the same faults."],
  ["bug", "Switch on a bug", "Each one breaks a single rule. The correct code runs next to it."],
];

function toggleTheme() {
  const root = document.documentElement;
  const isDark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = isDark ? "light" : "dark";
}

function headerView() {
  const logo = h("span.logo", { onmount: (it) => it.append(document.getElementById("logo").content.cloneNode(true)) });
  const isSandbox = session.setup?.lesson.id === "sandbox";
  const tab = (text, href, isCurrent) => h("a", { href, "aria-current": isCurrent ? "page" : null }, text);
  return h("header.top", h("span.brand", logo, "Trimaran playground"),
    !pageData.recorded && h("nav", tab("Lessons", "#", !isSandbox), tab("Sandbox", "#lesson=sandbox", isSandbox)),
    h("div.controls", session.isLoading && h("span.muted.small", { role: "status" }, "Simulating…"),
      button("Theme", toggleTheme, { kind: "quiet", "aria-label": "Switch between the light and the dark theme" })));
}

function homeView() {
  const card = (lesson, index) => h("li", h("a.card", { href: lessonLink(lesson) },
    h("h3", lesson.section === "lesson" && h("span.muted", `${index + 1}. `), lesson.title), h("p.muted", lesson.summary)));
  return h("main.home",
    h("section.hero",
      h("h1", "Watch Raft, Paxos and Zab run, and break them"),
      h("p", "Raft, Paxos and Zab are protocols that keep copies of data identical while machines and networks fail."),
      h("p", "These are not animations of a model. The nodes run Trimaran's production code, on a simulated network and "
        + "simulated disks that are slowed down so that you can follow each message."),
      h("div.controls", h("a.button.primary", { href: lessonLink(pageData.lessons[0]) }, "Start the first lesson"),
        h("a.button", { href: "#lesson=sandbox" }, "Open the sandbox"))),
    SECTIONS.map(([section, title, summary]) => h("section", h("h2", title), h("p.muted", summary),
      h("ul.menu", pageData.lessons.filter((it) => it.section === section).map(card)))));
}

function linkErrorView(error) {
  const isOutdated = error instanceof OutdatedLink;
  return h("main.home", notice("bad", h("strong", "This link cannot be opened. "), `${capitalise(error.message)}.`,
    isOutdated && " The same commands may have different results in this version."),
  h("div.controls",
    isOutdated && h("a.button", { href: location.hash.replace(/([#&])v=[^&]*/, `$1v=${pageData.version}`) }, "Run it anyway"),
    h("a.button", { href: "#" }, "See all lessons")));
}

function recordedView({ command, parameters, violations }) {
  return h("main", h("div.view",
    h("details", h("summary", "A recording of ", h("code", command)), h("pre.small", parameters),
      h("p.muted", "To inject your own faults, run ", h("code", "cargo playground"), " in the repository.")),
    violations.length > 0 && notice("bad", h("strong", "This run failed its checks."), violations.map((it) => h("div.small", it))),
    transportView(), stagesView()));
}

function contentView() {
  if (pageData.recorded) return recordedView(pageData.recorded);
  if (session.linkError) return linkErrorView(session.linkError);
  if (!session.setup) return session.isLoading ? h("main.home", h("p.muted", "Loading the simulator…")) : homeView();
  return h("main.workspace", { class: [player.runs.length > 2 && "is-wide"] }, panelView(),
    h("div.view", session.lab ? labView() : [transportView(), stagesView(), actionsView()]));
}

addEventListener("keydown", (event) => {
  const action = { " ": "toggle", ArrowLeft: "stepBack", ArrowRight: "stepForward" }[event.key];
  // Leave each key to the focused control if it has a use for it.
  const isTaken = event.target.closest(event.key === " " ? "button, summary, input, select" : "input, select");
  if (!action || isTaken || player.runs.length === 0 || event.altKey || event.metaKey || !(session.setup || pageData.recorded)) return;
  event.preventDefault();
  player[action]();
});

if (pageData.recorded) {
  openRecorded();
} else {
  addEventListener("hashchange", () => {
    scrollTo(0, 0);
    openLink();
  });
  openLink();
}
mount(document.getElementById("page"), () => [headerView(), contentView()]);
