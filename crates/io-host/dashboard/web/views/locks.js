// The locks view. Shows locks and elections with their queues, and leases with their keys.

import { cluster, keyspaceName, keyspaces } from "../data/cluster.js";
import { Etcd, leaseName } from "../data/etcd.js";
import { LeaseReader, PAGE_LEASES } from "../data/leases.js";
import { Live } from "../data/live.js";
import { Poll } from "../data/poll.js";
import { readableRanges } from "../data/rights.js";
import { canWrite } from "../data/session.js";
import { escaped, unescaped } from "../lib/bytes.js";
import { h } from "../lib/dom.js";
import { capital, count, duration, number, shortened } from "../lib/format.js";
import { address, go } from "../lib/route.js";
import { command, onKeys, trimaran } from "../parts/command.js";
import { icon } from "../parts/icons.js";
import {
  badge, button, card, dialog, empty, facts, heading, iconButton, liveness, meter, notice, numberedPager, pollError,
  search, select, table, writeError,
} from "../parts/widgets.js";

const KEYS_IN_ROW = 2;
const KEYS_IN_DIALOG = 100;
const VALUE_SHOWN_MAX = 80;

export default class Locks {
  #keyspace;
  #prefix;
  #first;
  #reader;
  #live;
  #revocation;

  open(parameters) {
    [this.#keyspace, this.#prefix] = [keyspaceName(parameters), unescaped(parameters.prefix)];
    this.#reader = undefined;
    this.#turnTo(0);
  }

  close() {
    this.#live?.stop();
    this.#revocation = undefined;
  }

  #turnTo(first) {
    const [keyspace, prefix] = [this.#keyspace, this.#prefix];
    this.close();
    this.#first = first;
    let reader = this.#reader;
    const live = (this.#live = new Live(keyspace, async (etcd) => {
      reader ??= new LeaseReader(await readableRanges(keyspace), prefix);
      if (live === this.#live) this.#reader = reader;
      return reader.read(etcd, first);
    }));
  }

  #refresh() {
    this.#reader?.forgetList();
    this.#live.refresh();
  }

  draw() {
    const [keyspace, page, { state }] = [this.#keyspace, this.#live.value, cluster.value.health];
    return [
      heading("Locks and leases",
        search("Search by key prefix", escaped(this.#prefix), (prefix) => go("locks", { keyspace, prefix })),
        select("Keyspace", keyspaces().map((it) => it.name), keyspace, (it) => go("locks", { keyspace: it }))),
      ["no quorum", "no leader", "unknown"].includes(state) && notice("warn", `${capital(state)}.`, "Leases cannot be read without a leader."),
      pollError(this.#live),
      page ? [limits(page), this.#locks(page), this.#leases(page)] : !this.#live.error && empty("Loading…"),
      this.#revocation?.draw(),
    ];
  }

  #locks({ locks }) {
    return card("Locks and elections", [liveness(this.#live), iconButton("refresh", "Refresh", () => this.#refresh())],
      locks.length > 0 ? h("ul.locks", locks.map((it) => this.#lock(it))) : [
        empty("No locks found", "To hold a lock for one minute, run:"),
        command(trimaran(["lock", "backup", "--", "sleep", "60"], this.#keyspace)),
      ]);
  }

  #lock({ name, holder, lease, value, waiters, waiting }) {
    const place = (pair, label) => h("li", { key: pair.key },
      label, this.#keyLink(pair.key, pair.key.slice(name.length + 1)), h("span.muted.small", `token ${pair.created}`));
    return h("li.lock", { key: name, "aria-label": escaped(name) },
      h("h3", icon(value ? "leader" : "lock"), h("code", escaped(name)), badge("plain", value ? "Election" : "Lock")),
      facts([
        value && ["Leader", h("code", shortened(escaped(value), VALUE_SHOWN_MAX))],
        ["Fencing token", holder?.created ?? number(null)],
        ["Time left", timeLeft(lease)],
        ["Waiting", number(waiting)],
      ]),
      holder ? h("ol.queue",
        place(holder, badge("good", "Holder")),
        waiters.map((it, index) => place(it, badge("plain", `Waiter ${index + 1}`))),
        waiting > waiters.length && h("li.muted", `and ${number(waiting - waiters.length)} more`),
      ) : h("p.muted", "The queue is too long to display."),
      command(onKeys(this.#keyspace, "get", [`${name}/`], ["--prefix", "--keys-only", "--sort-by", "CREATE"])));
  }

  #leases({ leases, total }) {
    const revoke = ({ id }) => (this.#revocation = new Revocation(this.#keyspace, id, () => {
      this.#revocation = undefined;
      this.#live.refresh();
    }));
    const columns = [
      { title: "Lease", cell: (it) => h("code", leaseName(it.id)) },
      { title: "Time left", cell: timeLeft },
      { title: "Keys", cell: (it) => this.#keysOf(it) },
      canWrite() && { title: h("span.unseen", "Action"), isNumber: true, cell: (it) => !it.isRefused &&
        button("Revoke", () => revoke(it), { kind: "quiet", "aria-label": `Revoke ${leaseName(it.id)}` }) },
    ];
    return card("Leases", numberedPager(this.#first, PAGE_LEASES, total, (it) => this.#turnTo(it)),
      leases.length === 0 ? empty("No leases found")
        : table("Leases", columns.filter(Boolean), leases, (it) => ({ key: it.id, class: ["lease"] })),
      command(trimaran(["ctl", "lease", "list"], this.#keyspace)));
  }

  #keysOf({ keys, isRefused }) {
    if (keys.length === 0) return h("span.muted", isRefused ? "Has keys that you cannot read" : "None");
    return h("div.links", keys.slice(0, KEYS_IN_ROW).map((it) => this.#keyLink(it, it)),
      keys.length > KEYS_IN_ROW && h("span.muted", `and ${number(keys.length - KEYS_IN_ROW)} more`));
  }

  #keyLink(key, text) {
    const prefix = escaped(key.slice(0, key.lastIndexOf("/") + 1));
    const href = address("keys", { keyspace: this.#keyspace, prefix, key: escaped(key) });
    return h("a.key-link", { href }, shortened(escaped(text)));
  }
}

function timeLeft(lease) {
  if (lease?.left === undefined) return number(null);
  return h("span.time-left",
    meter(lease.left / lease.granted), duration(lease.left), h("small.muted", `of ${duration(lease.granted)}`));
}

/** Explains which leases and locks are not shown. */
function limits({ total, isPartial, isListOld }) {
  if (isPartial) return notice("info", "Not all keys were searched.", "Use a longer prefix to find other leases.");
  return total > PAGE_LEASES && notice("info", `There are ${count(total, "lease")}.`,
    "Only locks that use the leases on this page are shown. To find another lock, search for its name.",
    isListOld && " Click Refresh to reload the list.");
}

/** The confirmation dialog for revoking a lease, which lists the attached keys. */
class Revocation {
  #error;
  #isBusy = false;

  constructor(keyspace, id, onclose) {
    Object.assign(this, { keyspace, id, lease: new Poll(() => new Etcd(keyspace).lease(id)) });
    this.close = () => {
      this.lease.stop();
      onclose();
    };
  }

  draw() {
    const keys = this.lease.value?.keys;
    return dialog(`Revoke lease ${leaseName(this.id)}?`, this.close,
      pollError(this.lease),
      this.lease.value === null && h("p", "The lease no longer exists."),
      keys && [
        h("p", `This deletes its ${count(keys.length, "key")}, plus any keys attached in the meantime.`),
        keys.length > 0 && h("ul.doomed", { tabindex: 0, "aria-label": "Keys to delete" },
          keys.slice(0, KEYS_IN_DIALOG).map((it) => h("li", escaped(it))),
          keys.length > KEYS_IN_DIALOG && h("li.muted", `and ${number(keys.length - KEYS_IN_DIALOG)} more`)),
      ],
      command(trimaran(["ctl", "lease", "revoke", leaseName(this.id)], this.keyspace)),
      writeError(this.#error),
      h("div.actions", button("Cancel", this.close, { autofocus: true }),
        button("Revoke", () => this.#revoke(), { kind: "danger", isOff: !keys || this.#isBusy })));
  }

  async #revoke() {
    this.#isBusy = true;
    const revoked = new Etcd(this.keyspace).call("lease/revoke", { ID: this.id });
    await revoked.then(this.close, (error) => (this.#error = error));
    this.#isBusy = false;
  }
}
