// Records that wait behind an open transaction. The console reads only committed records, so it must say that they exist.

import { href } from "./address.js";
import { data } from "./api.js";
import { warning } from "./dialog.js";
import { duration, printable } from "./format.js";
import { count, make, write } from "./page.js";

/** @typedef {{partition: number, end: number | null, last_stable?: number | null}} Offsets */

/** Null if it is not known. @param {Offsets} partition */
export const heldBack = ({ end, last_stable }) => (end === null || last_stable == null ? null : end - last_stable);

/** @param {Offsets[]} partitions */
const heldIn = (partitions) => partitions.reduce((sum, partition) => sum + (heldBack(partition) ?? 0), 0);

/** The start of a sentence, such as "6 records wait behind". Empty if none does. @param {Offsets[]} partitions */
export function waiting(partitions) {
  const records = heldIn(partitions);
  return records ? `${count(records, "record")} ${records === 1 ? "is" : "are"} held back by` : "";
}

/** The open transactions of a topic. @param {string} topic */
export const transactionsHref = (topic) => `${href("transactions")}?q=${encodeURIComponent(topic)}`;

/** A warning that names the transaction. @param {AbortSignal} signal @param {string} topic */
export function stallWarning(signal, topic) {
  const [before, after] = [make("span"), make("span")];
  const link = make("a", { href: transactionsHref(topic), className: "name" });
  const element = Object.assign(warning(""), { hidden: true });
  element.append(before, link, after);
  /** @type {Map<number, number | null | undefined>} */
  let seen = new Map();

  /** Transactions that end between two updates are no stall. @param {Offsets[]} partitions */
  async function update(partitions) {
    const stalled = partitions.filter((it) => heldBack(it) && seen.get(it.partition) === it.last_stable);
    seen = new Map(partitions.map((it) => [it.partition, it.last_stable]));
    if (stalled.length) {
      const numbers = new Set(stalled.map(({ partition }) => partition));
      /** @type {{transactions: import("./transactions.js").Transaction[]}} */
      const { transactions } = await data("/transactions", { signal });
      const oldest = transactions.find(
        ({ topics }) => Object.hasOwn(topics, topic) && topics[topic].some((number) => numbers.has(number)),
      );
      write(before, `${waiting(stalled)} ${oldest ? "transaction " : ""}`);
      write(link, oldest ? printable(oldest.id) : "an open transaction");
      const age = oldest ? `, open for ${duration(Math.max(0, Date.now() - oldest.start_time_ms))}` : "";
      write(after, `${age}. Consumers with read_committed cannot read past this transaction.`);
    }
    element.hidden = !stalled.length;
  }

  return { element, update };
}
