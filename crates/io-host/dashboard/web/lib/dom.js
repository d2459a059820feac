// A minimal virtual DOM.
//
// The whole page is re-rendered after every change, and only the differences are applied to the DOM. This preserves
// focus, selection and scroll positions. Strings always become text nodes, so values are never parsed as HTML.

/** @typedef {{selector: string, props: object, children: Content[]}} Description */
/** @typedef {Description | string | number | false | null | undefined | Content[]} Content */

const SVG = "http://www.w3.org/2000/svg";

/** The `props` that each element was last rendered with, and its child `nodes` by ID. */
const drawn = new WeakMap();
let drawPage = () => {};
let isScheduled = false;

/**
 * Describes an element: `h("a.button", { href }, "Open")`. The optional props become attributes, except:
 *
 * - `key` identifies the element in a list; changing it creates a new element;
 * - `onclick` and similar props are event handlers, and trigger a redraw;
 * - `onmount` is called with the element once it has been added to the document;
 * - `style` is an object of CSS properties, and `class` is a list of additional classes;
 * - `value` sets a form control's value; `initial` only sets it when `initial` changes, so user input is preserved.
 *
 * @returns {Description}
 */
export function h(selector, ...children) {
  const first = children[0];
  const hasProps = first?.constructor === Object && !first.selector;
  return { selector, props: hasProps ? children.shift() : {}, children };
}

/** Renders the result of `describe` into `root`, both immediately and on every `redraw`. */
export function mount(root, describe) {
  drawn.set(root, { props: {}, nodes: new Map() });
  drawPage = () => updateChildren(root, [describe()]);
  drawPage();
}

/** Schedules a redraw before the next frame. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => {
    isScheduled = false;
    drawPage();
  });
}

/**
 * Assigns each child an ID based on its key or position. Absent children still take up a position, so their siblings'
 * IDs are stable.
 */
function identify(children, path = "", found = new Map()) {
  children.forEach((child, index) => {
    if (Array.isArray(child)) identify(child, `${path}${index}.`, found);
    else if (child?.selector) found.set(`${path}${child.props.key ?? index} ${child.selector}`, child);
    else if (child || child === 0) found.set(`${path}${index}`, String(child));
  });
  return found;
}

function updateChildren(parent, children) {
  const { nodes } = drawn.get(parent);
  const wanted = identify(children);
  for (const [id, node] of nodes) {
    if (wanted.has(id)) continue;
    if (node instanceof HTMLDialogElement) node.close(); // Restores the previous focus.
    node.remove();
    nodes.delete(id);
  }
  let next = parent.firstChild;
  for (const [id, child] of wanted) {
    if (!nodes.has(id)) nodes.set(id, create(child, parent));
    const node = nodes.get(id);
    update(node, child);
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function create(child, parent) {
  if (typeof child === "string") return document.createTextNode(child);
  const [tag] = child.selector.split(".");
  const isSvg = tag === "svg" || parent.namespaceURI === SVG;
  const element = isSvg ? document.createElementNS(SVG, tag) : document.createElement(tag);
  drawn.set(element, { props: {}, nodes: new Map() });
  if (child.props.onmount) queueMicrotask(() => child.props.onmount(element));
  return element;
}

function update(node, child) {
  if (typeof child === "string") {
    if (node.data !== child) node.data = child;
    return;
  }
  const { key, onmount, value, ...props } = child.props;
  props.class = [...child.selector.split(".").slice(1), ...(props.class ?? [])].filter(Boolean).join(" ") || null;
  const state = drawn.get(node);
  for (const name in { ...state.props, ...props }) {
    if (props[name] !== state.props[name]) setProp(node, name, props[name]);
  }
  state.props = props;
  updateChildren(node, child.children);
  if (value !== undefined && node.value !== value) node.value = value;
}

function setProp(element, name, value) {
  if (name.startsWith("on")) element[name] = value ? (event) => handle(value, event) : null;
  else if (name === "initial") element.value = value;
  else if (name === "style") Object.entries(value ?? {}).forEach((pair) => element.style.setProperty(...pair));
  else if (value == null || (value === false && !name.startsWith("aria-"))) element.removeAttribute(name);
  else element.setAttribute(name, value);
}

async function handle(handler, event) {
  if (event.type === "submit") event.preventDefault();
  redraw();
  await handler(event);
  redraw();
}
