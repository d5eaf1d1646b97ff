// The small parts of which pages consist.

import { address, href, remember } from "./address.js";
import { number, printable, sentence } from "./format.js";
import { make, show, write } from "./page.js";

/** @typedef {Node | string} Child */

const MAX_LINKS = 3;
/** They have no page, because the HTTP API of brokers does not serve them. */
const INTERNAL_TOPICS = ["__consumer_offsets", "__transaction_state"];

/** @param {Child[]} children */
export const card = (...children) => make("section", { className: "card" }, ...children);

/** Figures beside a chart. @param {Child[]} children */
export const summary = (...children) => make("section", { className: "card summary" }, ...children);

/** A heading with controls beside it. @param {string} title @param {Child[]} controls */
export const bar = (title, ...controls) =>
  make("div", { className: "bar" }, title && make("h3", {}, title), ...controls);

/** The heading of a page. It takes the focus when the page opens. @param {string} title @param {Child[]} controls */
export const heading = (title, ...controls) =>
  make("div", { className: "bar heading" }, make("h2", { tabIndex: -1 }, printable(title)), ...controls);

/** A link to the page of a topic, a group or a queue. @param {string} section @param {string} name */
export const link = (section, name) =>
  section === "topics" && INTERNAL_TOPICS.includes(name)
    ? make("b", {}, name)
    : make("a", { href: href(section, name), className: "name" }, printable(name));

/** Links to the first few of some names. @param {"topics" | "groups"} section @param {string[]} names */
export function links(section, names) {
  const more = names.length > MAX_LINKS ? make("small", {}, `and ${number(names.length - MAX_LINKS)} more`) : "";
  return make("span", { className: "links" }, ...names.slice(0, MAX_LINKS).map((name) => link(section, name)), more);
}

/** @param {number} value From 0 to 1. @param {string} label @param {"warn" | "bad" | ""} [kind] */
export const meter = (value, label, kind = "") => make("progress", { value, ariaLabel: label, className: kind });

/** @param {string} text @param {() => void} action @param {Partial<HTMLButtonElement>} [properties] */
export const button = (text, action, properties) =>
  make("button", { type: "button", onclick: action, ...properties }, text);

/** @param {string} text @param {"good" | "warn" | "bad" | ""} [kind] */
export const badge = (text, kind = "") => make("span", { className: `badge ${kind}` }, text);

/** @param {string} text */
export const hint = (text) => make("p", { className: "hint" }, text);

/** @param {string} name @param {Partial<HTMLInputElement>} [properties] */
export const input = (name, properties) =>
  make("input", { name, autocomplete: "off", autocapitalize: "off", spellcheck: false, ...properties });

/** @param {string} name @param {Partial<HTMLTextAreaElement>} [properties] */
export const textarea = (name, properties) => make("textarea", { name, spellcheck: false, ...properties });

/** @param {string} name @param {[value: string, text: string][]} choices */
export const select = (name, choices) =>
  make("select", { name }, ...choices.map(([value, text]) => make("option", { value }, text)));

/** A control with its label. @param {string} label @param {HTMLElement} control @param {string} [help] */
export const field = (label, control, help) =>
  make("label", { className: "field" }, make("span", {}, label), control, ...(help ? [make("small", {}, help)] : []));

/** Fields side by side. @param {Child[]} fields */
export const row = (...fields) => make("div", { className: "fields" }, ...fields);

/** A search box whose text is part of the page's address. @param {string} label @param {() => void} onInput */
export function finder(label, onInput, name = "q") {
  const value = address().query.get(name) ?? "";
  const box = input(name, { type: "search", placeholder: label, ariaLabel: label, value });
  box.addEventListener("input", () => {
    remember({ [name]: box.value });
    onInput();
  });
  return box;
}

/**
 * A choice that is part of the page's address. The first choice is the default.
 * @param {string} name @param {string} label @param {[value: string, text: string][]} choices
 */
export function chooser(name, label, choices) {
  const box = Object.assign(select(name, choices), { ariaLabel: label, value: address().query.get(name) ?? "" });
  box.selectedIndex = Math.max(0, box.selectedIndex);
  box.addEventListener("change", () => remember({ [name]: box.selectedIndex ? box.value : "" }));
  return box;
}

/** The place where a dialog or a search says what has failed. */
export function notice() {
  const element = make("p", { className: "notice", role: "alert" });
  return { element, report: (/** @type {unknown} */ error = "") => write(element, error ? sentence(error) : "") };
}

/** A row of large numbers. */
export function figures() {
  const element = make("dl", { className: "figures" });
  /** @param {Record<string, string>} values By their labels. */
  const update = (values) =>
    show(element, Object.keys(values), {
      create: (label) => make("div", {}, make("dt", {}, label), make("dd")),
      update: (figure, label) => write(figure.lastElementChild, values[label]),
    });
  return { element, update };
}

/** Reads lines of NAME=VALUE. @param {string} text @returns {[string, string][]} */
export function pairs(text) {
  const lines = text.split("\n").filter((line) => line.trim());
  return lines.map((line) => {
    const [, name, value] = line.match(/^\s*([^=]*?[^=\s])\s*=\s*(.*?)\s*$/s) ?? [];
    if (!name) throw new Error(`write one NAME=VALUE per line, not '${line.trim()}'`);
    return [name, value];
  });
}
