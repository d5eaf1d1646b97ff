// The tabs of a page. The address names the one that is open.

import { address, href } from "./address.js";
import { make } from "./page.js";

/**
 * @template Data
 * @typedef {{content: Node[], update?: (data: Data) => void}} View
 */

/**
 * @template Data
 * @typedef {{
 *   name: string, title: string, isShown?: (data: Data) => boolean,
 *   open: (signal: AbortSignal, data: Data) => View<Data>
 * }} Tab
 */

/**
 * A tab opens when the page has its first data.
 * @template Data
 * @param {AbortSignal} signal
 * @param {Tab<Data>[]} all The first tab that is shown is the default.
 */
export function tabs(signal, all) {
  const { section, name } = address();
  const links = all.map((tab) => make("a", { href: href(section, name, tab.name) }, tab.title));
  const panel = make("div", { className: "panel" });
  let ending = new AbortController();
  /** @type {View<Data> | undefined} */
  let view;
  /** @type {Data | undefined} */
  let latest;

  function open() {
    if (latest === undefined) return;
    for (const [at, link] of links.entries()) link.hidden = all[at].isShown?.(latest) === false;
    const shown = all.filter((_, at) => !links[at].hidden);
    const chosen = shown.find((tab) => tab.name === address().tab) ?? shown[0];
    links.forEach((link, at) => (link.ariaCurrent = all[at] === chosen ? "page" : null));
    ending.abort();
    ending = new AbortController();
    view = chosen.open(AbortSignal.any([signal, ending.signal]), latest);
    panel.replaceChildren(...view.content);
    view.update?.(latest);
  }

  /** @param {Data} data */
  function update(data) {
    latest = data;
    if (view) view.update?.(data);
    else open();
  }

  addEventListener("hashchange", open, { signal });
  const element = make("section", { className: "card" }, make("nav", { className: "tabs" }, ...links), panel);
  return { element, update };
}
