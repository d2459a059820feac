// Writes and shows the command lines that do what the page does.

import { token } from "../data/api.js";
import { session } from "../data/session.js";
import { escaped, fromText, toText } from "../lib/bytes.js";
import { h, redraw } from "../lib/dom.js";
import { shortened } from "../lib/format.js";
import { iconButton } from "./widgets.js";

const DEFAULT_ENDPOINT = "127.0.0.1:2379";
/** A longer command is shown in part, and copied whole. */
const SHOWN_MAX = 600;
const COPIED_MS = 1500;

let copied;

/** Shows a command line, with a button that copies it. */
export function command(line) {
  const isCopied = copied === line;
  return h("div.command",
    h("code", unbrokenFlags(shortened(line, SHOWN_MAX))),
    iconButton(isCopied ? "check" : "copy", isCopied ? "Copied" : "Copy the command", (event) => copy(line, event)));
}

/** Shows the advice of `status` or `doctor`, with its commands as code. */
export function advice(text) {
  return h("p", "Try: ", wrapMatches(text, /(trimaran [^;,]+)/, (it) => h("code.inline", unbrokenFlags(it))));
}

function unbrokenFlags(line) {
  return wrapMatches(line, /(--[a-z-]{1,30})/, (it) => h("span.flag", it));
}

function wrapMatches(text, pattern, wrap) {
  return text.split(pattern).map((part, index) => (index % 2 ? wrap(part) : part));
}

/** A `trimaran` command for this node and user. The words are bytes. */
export function trimaran(words, keyspace = "default") {
  const { endpoint, user, keyspace: only } = session.value;
  const address = endpoint?.replace(/^http:\/\//, "") ?? DEFAULT_ENDPOINT;
  const options = [
    address === DEFAULT_ENDPOINT ? [] : ["--endpoints", address],
    user && token.get() ? ["--user", fromText(user)] : [],
    keyspace === (only ?? "default") ? [] : ["--keyspace", keyspace],
  ];
  return ["trimaran", ...options.flat(), ...words].map(shellWord).join(" ");
}

/** A `get`, `del` or `watch` of keys. No argument can contain a zero byte, so such keys need a transaction. */
export function onKeys(keyspace, verb, keys, flags = []) {
  if (keys.some((key) => key.includes("\0"))) return transaction(keyspace, null, request(verb, keys, flags, goWord));
  return trimaran(request(verb, keys, flags), keyspace);
}

/** A `put` or `del` that takes effect only if its key was last modified at this revision. */
export function ifUnchanged(keyspace, modified, verb, [key, ...rest], flags = []) {
  return transaction(keyspace, `mod(${goWord(key)}) = "${modified}"`, request(verb, [key, ...rest], flags, goWord));
}

function request(verb, operands, flags, quote = (word) => word) {
  const words = operands.map(quote);
  return operands.some((it) => it.startsWith("-")) ? [verb, ...flags, "--", ...words] : [verb, ...words, ...flags];
}

function transaction(keyspace, comparison, words) {
  const lines = [`${trimaran(["ctl", "txn"], keyspace)} <<'END'`, comparison ?? [], "", words.join(" "), "", "", "END"];
  return lines.flat().join("\n");
}

/** Quotes a word for `txn`, which reads Go's escapes. */
function goWord(bytes) {
  return `"${bytes.split("\n").map(escaped).join("\\n").replaceAll('"', '\\"')}"`;
}

/** Quotes a word for bash and zsh. */
function shellWord(bytes) {
  if (/^[\w@%+:,./-]+$/.test(bytes)) return bytes;
  const [text, line] = [toText(bytes), escaped(bytes)];
  const isPlain = text !== null && line === text.replaceAll("\\", "\\\\");
  return isPlain ? `'${text.replaceAll("'", "'\\''")}'` : `$'${line.replaceAll("'", "\\x27")}'`;
}

async function copy(line, { currentTarget }) {
  try {
    await navigator.clipboard.writeText(line);
  } catch {
    // Only HTTPS and loopback have a clipboard. Elsewhere the user copies the selection.
    return getSelection().selectAllChildren(currentTarget.previousSibling);
  }
  copied = line;
  setTimeout(() => {
    if (copied === line) copied = undefined;
    redraw();
  }, COPIED_MS);
}
