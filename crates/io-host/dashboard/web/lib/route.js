// Reads and writes addresses such as `#/keys?prefix=config/`. The server never sees this part of a URL.

/** The view and the parameters in the current address. */
export function route() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  return { path, parameters: Object.fromEntries(new URLSearchParams(query)) };
}

/** The address of a view. Empty parameters are left out. */
export function address(path, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value));
  return `#/${path}${query.size ? "?" : ""}${String(query).replaceAll("%2F", "/")}`;
}

/** Goes to a view. */
export function go(path, parameters) {
  location.hash = address(path, parameters);
}
