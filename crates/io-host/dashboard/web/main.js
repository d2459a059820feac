// The dashboard's entry point. Shows the view selected by the URL.

import { cluster, keyspaces } from "./data/cluster.js";
import { needsLogin, session } from "./data/session.js";
import { h, mount, redraw } from "./lib/dom.js";
import { route } from "./lib/route.js";
import { frame } from "./parts/frame.js";
import { empty, notice } from "./parts/widgets.js";
import { Login } from "./views/login.js";

/**
 * A view is the default export of its module. It is created once the cluster state has loaded. Views keep their state
 * outside the DOM, so unsaved edits survive logging in again.
 *
 * @typedef {object} View
 * @property {() => import("./lib/dom.js").Content} draw
 * @property {(parameters: Record<string, string>) => void} [open] Called initially and whenever the URL changes.
 * @property {() => void} [close] Stops the view's requests.
 */

/** A view with a `model` is only shown if the cluster has a keyspace with that data model. */
const VIEWS = [
  { path: "overview", title: "Overview", load: () => import("./views/overview.js") },
  { path: "cluster", title: "Cluster", load: () => import("./views/cluster.js") },
  { path: "keys", title: "Keys", data: "etcd", load: () => import("./views/keys/index.js") },
  { path: "locks", title: "Locks and leases", short: "Locks", data: "etcd",
    load: () => import("./views/locks.js") },
  { path: "consul", title: "Consul", model: "consul", data: "views",
    load: () => import("./views/consul/index.js") },
  { path: "zookeeper", title: "ZooKeeper", short: "ZK", model: "zookeeper", data: "views",
    load: () => import("./views/zookeeper/index.js") },
  { path: "failovers", title: "Failovers", load: () => import("./views/failovers.js") },
];

/** The explanations shown when the session reports that a view's `data` is closed. */
const CLOSED = {
  etcd: "etcd keys are only available to authenticated users.",
  views: "The dashboard only shows ZooKeeper and Consul data to authenticated users. Other clients are not affected.",
};

/** The delay before the other views are preloaded, so that they still work if the node goes down. */
const PRELOAD_AFTER_MS = 500;

const login = new Login();
/** @type {{entry: object, View?: new () => View, view?: View, address?: string, error?: Error}} */
let current;
let lab;

function navigate() {
  const entry = VIEWS.find((it) => it.path === route().path) ?? VIEWS[0];
  if (entry !== current?.entry) {
    current?.view?.close?.();
    const next = (current = { entry });
    document.title = `${entry.title} · Trimaran`;
    scrollTo(0, 0);
    entry.load().then((module) => (next.View = module.default), (error) => (next.error = error)).then(redraw);
  }
  redraw();
}

function isOffered({ model }) {
  return !model || Boolean(cluster.value && keyspaces(model).length > 0);
}

function content() {
  if (needsLogin()) return login.draw();
  if (current.error) return notice("bad", "This view could not be loaded.", "Reload the page once the server is back up.");
  if (!current.View || !cluster.value) return empty(session.error || cluster.error ? "No data yet" : "Loading…");
  if (!isOffered(current.entry)) return empty(`This port serves no ${current.entry.title} data yet`);
  if (session.value?.closed?.[current.entry.data]) {
    current.view?.close?.();
    current.view = current.address = undefined;
    return notice("info", "This cluster is closed and has no users.", CLOSED[current.entry.data],
      " To log in here, run ", h("code", "trimaran auth user add root"), " and ", h("code", "trimaran auth enable"),
      " on a member's machine. After that, clients of all APIs will need credentials.");
  }
  current.view ??= new current.View();
  if (current.address !== location.hash) {
    current.address = location.hash;
    current.view.open?.(route().parameters);
  }
  return h("div.view", { key: current.entry.path }, lab?.drawReminder(), current.view.draw());
}

navigate();
addEventListener("hashchange", navigate);
addEventListener("resize", redraw);
mount(document.getElementById("page"),
  () => frame(VIEWS.filter(isOffered), current.entry, content(), !needsLogin() && lab?.draw()));
setInterval(redraw, 1000); // Keeps relative times up to date.
setTimeout(() => Promise.allSettled(VIEWS.filter(isOffered).map((it) => it.load())), PRELOAD_AFTER_MS);

if (document.documentElement.dataset.host === "dev") {
  lab = new (await import("./dev/lab.js")).Lab();
  redraw();
}
