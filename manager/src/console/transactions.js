// The transactions that are open.

import { data, path, poll } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { contains, duration, printable } from "./format.js";
import { freshness } from "./freshness.js";
import { make } from "./page.js";
import { numeric, Table } from "./table.js";
import { badge, button, card, finder, heading, hint, links } from "./widgets.js";

/**
 * @typedef {object} Transaction
 * @property {string} id
 * @property {string} state
 * @property {number} producer
 * @property {number} timeout_ms
 * @property {number} start_time_ms
 * @property {Record<string, number[]>} topics
 */

const INTERVAL_MS = 2000;

/** @param {AbortSignal} signal */
export function transactionsPage(signal) {
  /** @type {Transaction[] | undefined} */
  let open;
  /** @type {Table<Transaction>} */
  const table = new Table("Open transactions", ({ id }) => id, [
    { title: "Transactional id", cell: ({ id }) => make("b", {}, printable(id)), order: ({ id }) => id },
    { title: "State", cell: ({ state }) => badge(state, state === "Ongoing" ? "good" : "warn"), className: "minor" },
    { title: "Topics", cell: ({ topics }) => links("topics", Object.keys(topics)) },
    numeric("Partitions", ({ topics }) => Object.values(topics).flat().length, undefined, "minor"),
    numeric("Producer", ({ producer }) => producer, String, "minor"),
    numeric("Open for", ({ start_time_ms }) => Math.max(0, Date.now() - start_time_ms), duration),
    numeric("Timeout", ({ timeout_ms }) => timeout_ms, duration, "minor"),
    { title: "", cell: abortButton },
  ]);
  /** @param {Transaction} transaction */
  function abortButton(transaction) {
    if (transaction.state !== "Ongoing") return "";
    return button("Abort", () => abort(transaction, reload), { className: "danger" });
  }
  const box = finder("Find transactions", draw);
  const problem = freshness();
  let gap = "";

  function draw() {
    if (!open) return;
    const found = open.filter(({ id, topics }) =>
      [id, ...Object.keys(topics)].some((name) => contains(name, box.value)),
    );
    const empty = open.length ? "No transactions match your search." : "No transaction is open that you may see.";
    table.update(found, empty, gap);
  }

  const reload = poll(signal, INTERVAL_MS, problem.report, async () => {
    const found = await data("/transactions", { signal });
    open = found.transactions;
    gap = found.complete ? "" : "a coordinator does not respond, or has more than 200 open transactions";
    draw();
  });
  const why = hint(
    "In each partition, a read_committed consumer cannot read past the first record of an open transaction.",
  );
  return [heading("Open transactions", box), problem.element, card(table.element), why];
}

/** @param {Transaction} transaction @param {() => void} reload */
function abort({ id, start_time_ms }, reload) {
  openDialog({
    title: `Abort the transaction of ${id}?`,
    content: [warning("Its records will never be delivered. Its producer is fenced, and fails until restarted.")],
    action: "Abort transaction",
    destroys: true,
    async submit() {
      await data(`${path`/transactions/${id}`}?start_time_ms=${start_time_ms}`, { method: "DELETE" });
      reload();
      return `The transaction of ${id} was aborted.`;
    },
  });
}
