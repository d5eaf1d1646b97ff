// A table that can be sorted, and that shows one page of its rows, however many there are.

import { number, sentence } from "./format.js";
import { make, show, write } from "./page.js";
import { button, hint } from "./widgets.js";

export const PAGE_ROWS = 50;
const NAMES = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Node | string} cell A node stays in the page as long as the next one is equal to it.
 * @property {(row: Row) => number | string | null | undefined} [order] What it is sorted by.
 * @property {string} [className] `number` aligns to the right, and a phone hides `minor`.
 */

/**
 * @template Row
 * @param {string} title
 * @param {(row: Row) => unknown} value
 * @param {(value: any) => string} [format]
 * @param {string} [className]
 * @returns {Column<Row>}
 */
export function numeric(title, value, format = number, className = "") {
  const order = (/** @type {Row} */ row) => Number(value(row) ?? -1);
  return { title, cell: (row) => format(value(row)), order, className: `number ${className}` };
}

/** @template Row */
export class Table {
  /** @type {Row[]} */
  #rows = [];
  /** @type {Column<Row> | undefined} */
  #sorted;
  #direction = 1;
  #page = 0;
  #columns;
  #key;
  #heads;
  #body = make("tbody");
  #empty = hint("");
  #gap = make("p", { className: "warning gap", role: "status" });
  #place = make("span", { role: "status" });
  #previous = button("Previous", () => this.#turn(-1));
  #next = button("Next", () => this.#turn(1));
  #pager = make("div", { className: "pager", hidden: true }, this.#place, this.#previous, this.#next);

  /** @param {string} label @param {(row: Row) => string | number} key @param {Column<Row>[]} columns */
  constructor(label, key, columns) {
    this.#key = key;
    this.#columns = columns;
    this.#heads = columns.map((column) => {
      const title = column.order ? button(column.title, () => this.#sort(column)) : column.title;
      return make("th", { scope: "col", className: column.className ?? "" }, title);
    });
    const table = make("table", { ariaLabel: label }, make("thead", {}, make("tr", {}, ...this.#heads)), this.#body);
    const scroller = make("div", { className: "scroller" }, table);
    this.element = make("div", { className: "table" }, this.#gap, scroller, this.#empty, this.#pager);
    this.clear();
  }

  /**
   * @param {Row[]} rows
   * @param {string} empty What to say if it is known that there is no row.
   * @param {unknown} [gap] Why rows or figures may be missing, as a text or an error.
   */
  update(rows, empty, gap) {
    this.#rows = rows;
    write(this.#empty, rows.length || gap ? "" : empty);
    write(this.#gap, gap ? `This list may be incomplete. ${sentence(gap)}` : "");
    this.element.classList.remove("loading");
    this.#draw();
  }

  /** Shows no rows until the next update. */
  clear() {
    this.update([], "Loading\u2026");
    this.element.classList.add("loading");
  }

  /** @param {Column<Row>} column */
  #sort(column) {
    const first = column.className?.includes("number") ? -1 : 1;
    this.#direction = column === this.#sorted ? -this.#direction : first;
    this.#sorted = column;
    this.#page = 0;
    this.#heads.forEach((head, at) => {
      head.ariaSort = this.#columns[at] !== column ? null : this.#direction > 0 ? "ascending" : "descending";
    });
    this.#draw();
  }

  /** @param {number} pages */
  #turn(pages) {
    this.#page += pages;
    this.#draw();
  }

  #ordered() {
    const order = this.#sorted?.order;
    if (!order) return this.#rows;
    /** @param {unknown} one @param {unknown} other */
    const compare = (one, other) =>
      typeof one === "number" ? one - Number(other) : NAMES.compare(String(one ?? ""), String(other ?? ""));
    return [...this.#rows].sort((one, other) => this.#direction * compare(order(one), order(other)));
  }

  #draw() {
    const pages = Math.ceil(this.#rows.length / PAGE_ROWS);
    this.#page = Math.max(0, Math.min(this.#page, pages - 1));
    const first = this.#page * PAGE_ROWS;
    const rows = this.#ordered().slice(first, first + PAGE_ROWS);
    show(this.#body, rows, {
      key: this.#key,
      create: () => make("tr", {}, ...this.#columns.map(({ className = "" }) => make("td", { className }))),
      update: (line, row) => this.#columns.forEach(({ cell }, at) => fill(line.children[at], cell(row))),
    });
    this.#pager.hidden = pages < 2;
    write(this.#place, `${number(first + 1)}\u2013${number(first + rows.length)} of ${number(this.#rows.length)}`);
    // Unlike `disabled`, this leaves the focus on the button.
    this.#previous.ariaDisabled = String(this.#page === 0);
    this.#next.ariaDisabled = String(this.#page >= pages - 1);
  }
}

/** @param {Element} cell @param {Node | string} content */
function fill(cell, content) {
  const node = typeof content === "string" ? new Text(content) : content;
  if (!node.isEqualNode(cell.firstChild)) return cell.replaceChildren(node);

  // The buttons stay, so that they keep the focus. But equal buttons can belong to another job, so the actions change.
  const fresh = make("div", {}, node).querySelectorAll("button");
  cell.querySelectorAll("button").forEach((shown, at) => (shown.onclick = fresh[at].onclick));
}
