// Client-side routing with URL fragments such as `#/keys?prefix=config/`. Fragments are never sent to the server.

/** Returns the view path and parameters of the current URL. */
export function route() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  return { path, parameters: Object.fromEntries(new URLSearchParams(query)) };
}

/** Returns the URL of a view. Empty parameters are omitted. */
export function address(path, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value));
  return `#/${path}${query.size ? "?" : ""}${String(query).replaceAll("%2F", "/")}`;
}

/** Navigates to a view. */
export function go(path, parameters) {
  location.hash = address(path, parameters);
}
