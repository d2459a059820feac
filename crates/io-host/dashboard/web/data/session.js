// Knows which node answers and who the user is, and logs in and out.

import { redraw } from "../lib/dom.js";
import { apiEvents, call, token } from "./api.js";
import { Poll, setLoggedOut } from "./poll.js";

let isLoggedOut = false;
let onKnown;

/** Resolves when the page first knows that it may send requests. */
export const sessionKnown = new Promise((resolve) => (onKnown = resolve));

/** The response to `GET api/session`. It keeps the last user while the page waits for a new login. */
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

/** Whether the page waits for a login. */
export function needsLogin() {
  return isLoggedOut;
}

/** Whether the page offers actions that change data. */
export function canWrite() {
  return !session.value.is_read_only;
}

/** Logs in. The page goes on where it was, unless that was as another user. */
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

/** Forgets the token, and everything that was read with it. */
export function logOut() {
  token.clear();
  location.reload();
}
