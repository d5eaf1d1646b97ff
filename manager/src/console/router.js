// Opens the page that the address names. Each page ends its requests when its signal aborts.

import { aclsPage } from "./acls.js";
import { address } from "./address.js";
import { brokerPage, brokersPage } from "./brokers.js";
import { clientsPage } from "./clients.js";
import { groupsPage } from "./consumers.js";
import { failedPage } from "./failed.js";
import { printable } from "./format.js";
import { groupPage } from "./group.js";
import { find } from "./page.js";
import { queuesPage } from "./queues.js";
import { topicPage } from "./topic.js";
import { topicsPage } from "./topics.js";
import { transactionsPage } from "./transactions.js";
import { usersPage } from "./users.js";
import { heading, hint } from "./widgets.js";

/** @typedef {(signal: AbortSignal, name: string) => Node[]} Page */

/** For each section its list and, if it has that, the page of one item. @type {Map<string, Page[]>} */
const SECTIONS = new Map([
  ["topics", [topicsPage, topicPage]],
  ["groups", [groupsPage, groupPage]],
  ["queues", [queuesPage, groupPage]],
  ["failed", [failedPage]],
  ["transactions", [transactionsPage]],
  ["brokers", [brokersPage, brokerPage]],
  ["clients", [clientsPage]],
  ["users", [usersPage]],
  ["acls", [aclsPage]],
]);

/** @type {Page} */
const missingPage = () => [heading("No such page"), hint("Check the address, or choose a page above.")];

let open = { section: "", name: "", ending: new AbortController() };

export const isOverview = () => !address().section;

/** For the browser's tab. */
export function title() {
  const page = isOverview() ? "" : find("page").querySelector("h2")?.textContent;
  return page ? `${printable(page)} \u00b7 Flotilla` : "Flotilla";
}

export function route() {
  const { section, name } = address();
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  for (const link of find("sections").querySelectorAll("a")) {
    link.ariaCurrent = link.hash === `#/${section}` ? "page" : null;
    if (link.ariaCurrent) find("sections").scrollLeft = link.offsetLeft - innerWidth / 3;
  }
  // The tabs of a page follow the address themselves.
  if (section === open.section && name === open.name && (name || !section)) return;
  open.ending.abort();
  open = { section, name, ending: new AbortController() };
  find("overview").hidden = Boolean(section);
  const page = SECTIONS.get(section)?.[name ? 1 : 0] ?? missingPage;
  find("page").replaceChildren(...(section ? page(open.ending.signal, name) : []));
  find("page").querySelector("h2")?.focus({ preventScroll: true });
  scrollTo(0, 0);
}
