// Requests to the manager, and changes of the page. All text from the server becomes text nodes.

import { send } from "./session.js";

/** Asks the manager that served this page. Throws an Error with its sentence, or if it does not answer in time. */
export async function ask(path, { method = "GET", within = 4000 } = {}) {
  const answer = await send(path, { method, signal: AbortSignal.timeout(within) });
  const text = await answer.text();
  if (!answer.ok) {
    throw Object.assign(new Error(text.trim() || `status ${answer.status}`), { status: answer.status });
  }
  return method === "GET" ? JSON.parse(text) : text.trim();
}

export const pause = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/** Waits while the page is in the background. */
export async function visible() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/** @type {(id: string) => HTMLElement} */
export const find = (id) => document.getElementById(id);

/**
 * Makes an element. Children are elements or texts.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Partial<HTMLElementTagNameMap[Tag]>} properties @param {(Node | string)[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function make(tag, properties = {}, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** Changes a text only if it differs, so that a selection stays and screen readers are silent. */
export function write(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/**
 * Shows one child for each item, in this order. Children with the same key stay, so nothing flickers, and the focus
 * stays where it is.
 * @template Item
 * @param {Element} parent @param {Item[]} items
 * @param {{
 *   key?: (item: Item) => unknown, create: (item: Item) => Element, update?: (child: Element, item: Item) => void
 * }} how
 */
export function show(parent, items, { key = String, create, update = () => {} }) {
  const wanted = new Map(items.map((item) => [String(key(item)), item]));
  const there = new Map();
  for (const child of [...parent.children]) {
    if (wanted.has(child.dataset.key)) there.set(child.dataset.key, child);
    else child.remove();
  }
  let next = parent.firstElementChild;
  for (const [name, item] of wanted) {
    const child = there.get(name) ?? create(item);
    child.dataset.key = name;
    update(child, item);
    if (child === next) next = next.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

export const count = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/** The time of an event, with the day unless it is today. */
export function clock(microseconds) {
  const time = new Date(microseconds / 1000);
  const hour = time.toLocaleTimeString("en-GB");
  const isToday = time.toDateString() === new Date().toDateString();
  return isToday ? hour : `${time.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} ${hour}`;
}
