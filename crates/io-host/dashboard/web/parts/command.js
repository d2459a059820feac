// Builds and displays the CLI commands that are equivalent to dashboard actions.

import { token } from "../data/api.js";
import { session } from "../data/session.js";
import { escaped, fromText, toText } from "../lib/bytes.js";
import { h, redraw } from "../lib/dom.js";
import { shortened } from "../lib/format.js";
import { iconButton } from "./widgets.js";

const DEFAULT_ENDPOINT = "127.0.0.1:2379";
/** Longer commands are truncated for display, but copied in full. */
const SHOWN_MAX = 600;
const COPIED_MS = 1500;

let copied;

/** Renders a command with a copy button. */
export function command(line) {
  const isCopied = copied === line;
  return h("div.command",
    h("code", unbrokenFlags(shortened(line, SHOWN_MAX))),
    iconButton(isCopied ? "check" : "copy", isCopied ? "Copied" : "Copy the command", (event) => copy(line, event)));
}

/** Renders a hint from `status` or `doctor`, formatting any commands as code. */
export function advice(text) {
  const code = (it) => h("code.inline", unbrokenFlags(it.replaceAll("`", "")));
  return h("p", "Try: ", wrapMatches(text, /(`[^`]+`|trimaran [^;,]+)/, code));
}

function unbrokenFlags(line) {
  return wrapMatches(line, /(--[a-z-]{1,30})/, (it) => h("span.flag", it));
}

function wrapMatches(text, pattern, wrap) {
  return text.split(pattern).map((part, index) => (index % 2 ? wrap(part) : part));
}

/** Builds a `trimaran` command for the current node and user. `words` are binary strings. */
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

/** Builds a `get`, `del` or `watch` command. Arguments cannot contain NUL bytes, so such keys use a transaction. */
export function onKeys(keyspace, verb, keys, flags = []) {
  if (keys.some((key) => key.includes("\0"))) return transaction(keyspace, null, request(verb, keys, flags, goWord));
  return trimaran(request(verb, keys, flags), keyspace);
}

/** Builds a `put` or `del` command that only takes effect if the key was last modified at the given revision. */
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

/** Quotes an argument for `txn`, which uses Go escape sequences. */
function goWord(bytes) {
  return `"${bytes.split("\n").map(escaped).join("\\n").replaceAll('"', '\\"')}"`;
}

/** Quotes an argument for bash and zsh. */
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
    // The clipboard API requires HTTPS or loopback. Otherwise, select the text so that the user can copy it.
    return getSelection().selectAllChildren(currentTarget.previousSibling);
  }
  copied = line;
  setTimeout(() => {
    if (copied === line) copied = undefined;
    redraw();
  }, COPIED_MS);
}
