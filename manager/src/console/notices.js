// The problems and notices of the status: links and commands in their sentences, and a list that starts folded.

import { href } from "./address.js";
import { count, find, make, write } from "./page.js";

/** The status cuts the names of groups to this length, and replaces invisible characters. */
const NAME_CHARS = 100;
const PARTS = new RegExp(
  [
    /(?<command>flotilla cluster (?:log )?[a-z-]+ (?:\d+|--[a-z]+))/,
    /(?<=\bgroup ')(?<groups>.+?)(?='(?:[,:. ]|$))/,
    /(?<=\btopic ')(?<topics>[\w.-]+)(?=')/,
    /(?<=\b(?:of|in) )(?<partition>[\w.-]+\/\d+)\b/,
    /^[Bb]roker (?<brokers>\d+)\b/,
  ]
    .map((pattern) => pattern.source)
    .join("|"),
  "g",
);

/** @param {RegExpExecArray} match @returns {Node | string} */
function marked({ 0: text, groups = {} }) {
  const [kind, name] = Object.entries(groups).find(([, name]) => name) ?? ["", ""];
  if (kind === "command") return make("code", {}, text);
  if (kind === "groups" && [...name].length >= NAME_CHARS) return text;
  if (kind === "topics" && name.startsWith("__")) return text;
  return make("a", { href: kind === "partition" ? `#${name}` : href(kind, name), className: "name" }, text);
}

/** Links the brokers, groups and topics in a sentence, and sets its commands in another font. @param {string} text */
export function withLinks(text) {
  /** @type {(Node | string)[]} */
  const parts = [];
  let end = 0;
  for (const match of text.matchAll(PARTS)) {
    parts.push(text.slice(end, match.index), marked(match));
    end = match.index + match[0].length;
  }
  return [...parts, text.slice(end)];
}

/** Shows the button that unfolds the notices. The style sheet hides all but the first. @param {number} notices */
export function foldNotices(notices) {
  const toggle = find("more-notices");
  const isOpen = toggle.ariaExpanded === "true";

  toggle.hidden = notices < 2;
  write(toggle, isOpen ? "Show fewer notices" : `Show ${count(notices - 1, "more notice")}`);
  toggle.onclick = () => {
    toggle.ariaExpanded = String(!isOpen);
    foldNotices(notices);
  };
}
