// Renders the layout shared by all views: navigation, cluster health, and the stale data warning.

import { token } from "../data/api.js";
import { cluster, now } from "../data/cluster.js";
import { logOut, needsLogin, session } from "../data/session.js";
import { h } from "../lib/dom.js";
import { capital, duration, millis } from "../lib/format.js";
import { address, route } from "../lib/route.js";
import { badge, button, iconButton, notice, pollError } from "./widgets.js";

const THEMES = ["system", "light", "dark"];
const THEME = "trimaran-theme";
/** Data is considered stale once a response is this overdue. The node itself waits 2 s for unresponsive members. */
const LATE_SECONDS = 4;
const ANNOUNCED_MS = 60_000;

const root = document.documentElement;
root.dataset.theme = localStorage.getItem(THEME) ?? "system";

/** Returns the display tone for a health state. */
export function healthTone(state) {
  return { healthy: "good", degraded: "warn", unknown: "warn" }[state] ?? "bad";
}

/** Renders the page around the content of the `current` view, with an optional side `panel`. */
export function frame(views, current, content, panel) {
  const isOpen = !needsLogin();
  return [
    h("button.skip", { type: "button", onclick: () => document.querySelector("main").focus() }, "Skip to content"),
    h("header.top",
      h("a.brand", { href: "#/" }, h("img", { src: "logo.svg", alt: "", width: 26, height: 26 }), "Trimaran"),
      isOpen && navigation(views, current),
      h("div.controls", isOpen && [health(), account()], themeSwitch())),
    h("div.columns",
      h("main", { tabindex: -1, class: [isOpen && isStale() && "stale"] },
        isOpen && h("div.staleness", staleness()), content, isOpen && footer()),
      panel),
    h("div.unseen", { role: "log", "aria-label": "Announcements" }, isOpen && announcement()),
  ];
}

function navigation(views, current) {
  const { keyspace } = route().parameters;
  return h("nav", { "aria-label": "Views" }, views.map((it) =>
    h("a", { href: address(it.path, { keyspace }), "aria-current": it === current ? "page" : null,
      "aria-label": it.title },
    h("span.wide-only", it.title), h("span.narrow-only", it.short ?? it.title))));
}

function isStale() {
  return Boolean(cluster.value && (cluster.error || cluster.age > cluster.value.interval_ms / 1000 + LATE_SECONDS));
}

function staleness() {
  if (cluster.error) return pollError(cluster);
  if (!session.value) return pollError(session);
  return isStale() && notice("warn", "The server is responding slowly.",
    h("span", { "aria-live": "off" }, `This data is stale: ${duration(cluster.age)} old.`));
}

function health() {
  const state = cluster.value?.health.state;
  return state && h("a.health", { href: "#/overview" },
    isStale() ? badge("warn", "Stale") : badge(healthTone(state), capital(state)));
}

function account() {
  const { user, is_read_only } = session.value ?? {};
  return [
    is_read_only && badge("plain", "Read-only", "lock"),
    user && h("span.user", user),
    user && token.get() && button("Log out", logOut, { kind: "quiet" }),
  ];
}

function themeSwitch() {
  const index = Math.max(0, THEMES.indexOf(root.dataset.theme));
  const next = THEMES[(index + 1) % THEMES.length];
  return iconButton(THEMES[index], `Theme: ${THEMES[index]}. Switch to ${next}`, () => {
    root.dataset.theme = next;
    localStorage.setItem(THEME, next);
  });
}

function footer() {
  return cluster.value && h("footer", `Trimaran ${session.value.version} · as seen from ${cluster.value.seen_from}`);
}

/** Returns an announcement of the latest failover, for screen readers. */
function announcement() {
  const incident = cluster.value?.incidents.find((it) => it.isFailure);
  if (!incident || now() - incident.at_ms > ANNOUNCED_MS) return null;
  const { from, to, outage_ms } = incident.worst;
  return h("p", { key: incident.id }, `Failover from ${from} to ${to}. Writes were unavailable for ${millis(outage_ms)}.`);
}
