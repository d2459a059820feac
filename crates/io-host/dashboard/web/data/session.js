// Tracks the current user and the node that is serving the page, and handles login and logout.

import { redraw } from "../lib/dom.js";
import { apiEvents, call, token } from "./api.js";
import { Poll, setLoggedOut } from "./poll.js";

let isLoggedOut = false;
let onKnown;

/** Resolves once the session is established and requests can be sent. */
export const sessionKnown = new Promise((resolve) => (onKnown = resolve));

/** The response to `GET api/session`. The previous user is kept while waiting for a new login. */
export const session = new Poll(async (previous) => {
  const next = await call("session");
  if (next.has_users && next.user === null) {
    requireLogin();
    return previous ?? next;
  }
  onKnown();
  return next;
});

apiEvents.addEventListener("unauthenticated", requireLogin);

function requireLogin() {
  token.clear();
  isLoggedOut = true;
  setLoggedOut(true);
  redraw();
}

/** Returns true if the user needs to log in. */
export function needsLogin() {
  return isLoggedOut;
}

/** Returns true if the dashboard allows modifying data. */
export function canWrite() {
  return !session.value.is_read_only;
}

/** Logs in. The page keeps its state, unless a different user was logged in before. */
export async function logIn(name, password) {
  token.set((await call("v3/auth/authenticate", { name, password })).token);
  const [previous, next] = [session.value, await call("session")];
  const hasShownData = previous && (previous.user || !previous.has_users);
  if (hasShownData && previous.user !== next.user) return location.reload();
  session.value = next;
  isLoggedOut = false;
  setLoggedOut(false);
  onKnown();
}

/** Discards the token and reloads the page to clear all data that was read with it. */
export function logOut() {
  token.clear();
  location.reload();
}
