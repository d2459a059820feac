// The delete dialog. It lists the affected keys, and deletes exactly those keys if they have not changed since.

import { Etcd } from "../../data/etcd.js";
import { Poll } from "../../data/poll.js";
import { escaped, keyRange, prefixRange } from "../../lib/bytes.js";
import { h } from "../../lib/dom.js";
import { count, number, shortened } from "../../lib/format.js";
import { command, ifUnchanged, onKeys } from "../../parts/command.js";
import { button, dialog, notice, pollError, writeError } from "../../parts/widgets.js";

/** The maximum number of keys per deletion. This is below the default `--max-txn-ops`. */
const KEYS_MAX = 100;

export class Deletion {
  #place;
  #target;
  #onclose;
  #preview;
  /** The result of the last incomplete attempt: the number of `deleted` keys, and the `error`, if any. */
  #attempt;
  #isBusy = false;

  /**
   * @param {import("./index.js").Place} place
   * @param {{key: string} | {prefix: string, range: object}} target
   */
  constructor(place, target, onclose) {
    [this.#place, this.#target, this.#onclose] = [place, target, onclose];
    this.#read();
  }

  close() {
    this.#preview.stop();
    this.#onclose();
  }

  /** Loads the list once per attempt, so that it cannot change between the user reviewing it and confirming. */
  #read() {
    const range = this.#target.range ?? keyRange(this.#target.key);
    this.#preview?.stop();
    this.#preview = new Poll(() => new Etcd(this.#place.keyspace).keys(range, KEYS_MAX + 1));
  }

  draw() {
    const { key, prefix } = this.#target;
    const found = this.#preview.value;
    const pairs = found?.pairs.slice(0, KEYS_MAX) ?? [];
    return dialog(key ? "Delete this key?" : `Delete the keys under ${escaped(prefix)}?`, () => this.close(),
      this.#attempt && outcome(this.#attempt),
      pollError(this.#preview),
      found?.count === 0 && h("p", "There is nothing to delete."),
      found?.count > KEYS_MAX && notice("info", `There are ${count(found.count, "key")}.`,
        `Only the first ${KEYS_MAX}, listed below, will be deleted.`),
      pairs.length > 0 && [
        h("ul.doomed", { tabindex: 0, "aria-label": "Keys to delete" },
          pairs.map((it) => h("li", shortened(escaped(it.key)), h("span.muted", `rev ${it.modified}`)))),
        h("p.muted.small", "Keys that are modified after this list was loaded will not be deleted.",
          !key && " The command below does not check for this."),
        command(this.#commandLine(found.pairs)),
      ],
      h("div.actions",
        button("Cancel", () => this.close(), { autofocus: true }),
        button(found ? `Delete ${count(pairs.length, "key")}` : "Delete", () => this.#delete(pairs),
          { kind: "danger", isOff: pairs.length === 0 || this.#isBusy })));
  }

  #commandLine(pairs) {
    const [{ keyspace }, { key, prefix, range }] = [this.#place, this.#target];
    if (key) return ifUnchanged(keyspace, pairs[0].modified, "del", [key]);
    const flags = new Etcd(keyspace).shards > 1 ? ["--each-shard"] : [];
    if (pairs.length > KEYS_MAX) return onKeys(keyspace, "del", [pairs[0].key, pairs[KEYS_MAX].key], flags);
    const isWhole = range.start === prefix && range.end === prefixRange(prefix).end;
    if (isWhole) return onKeys(keyspace, "del", [prefix], ["--prefix", ...flags]);
    return onKeys(keyspace, "del", [range.start, range.end], flags);
  }

  async #delete(pairs) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    const attempt = await deleteAll(new Etcd(this.#place.keyspace), pairs);
    this.#isBusy = false;
    this.#place.refresh();
    if (attempt.deleted === pairs.length) return this.close();
    this.#attempt = attempt;
    this.#read();
  }
}

/**
 * Deletes the keys in one transaction if possible. Otherwise deletes them one by one, stopping at the first changed
 * key.
 */
async function deleteAll(etcd, pairs) {
  try {
    return { deleted: (await etcd.deleteUnchanged(pairs)) ? pairs.length : 0 };
  } catch (error) {
    if (!error.spansShards && error.cause !== "too-many-operations") return { deleted: 0, error };
  }
  let deleted = 0;
  try {
    while (deleted < pairs.length && (await etcd.deleteUnchanged([pairs[deleted]]))) deleted++;
    return { deleted };
  } catch (error) {
    return { deleted, error };
  }
}

function outcome({ deleted, error }) {
  if (deleted === 0 && error) return writeError(error);
  if (deleted === 0) return notice("warn", "A key was modified in the meantime.", "Nothing was deleted. Review the updated list.");
  const why = error ? `${error.message}${error.isOutcomeUnknown ? "; its outcome is unknown" : ""}` : "it had changed";
  return notice("warn", `Only ${number(deleted)} of the keys were deleted.`,
    `The next one failed: ${why}. Review the updated list.`);
}
