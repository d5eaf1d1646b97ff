// One job: its summary in a list, and the dialog with its whole content.

import { recordHref } from "./address.js";
import { data, path } from "./api.js";
import { duration, moment, printable } from "./format.js";
import { make } from "./page.js";
import { badge, button, notice } from "./widgets.js";

/**
 * @typedef {object} Summary
 * @property {string} group
 * @property {string} topic
 * @property {string} id
 * @property {string | null} key
 * @property {string | null} [value]
 */

/** @typedef {keyof typeof STATES} State */

/** The states of an unfinished job, with the colours of their badges. */
export const STATES = /** @type {const} */ ({
  waiting: "",
  blocked: "",
  scheduled: "",
  retrying: "warn",
  running: "good",
  failing: "bad",
  held: "bad",
});

/** Such as "in 5 min". Empty unless the time is in the future. @param {number | null | undefined} time */
const fromNow = (time) => (time && time > Date.now() ? `in ${duration(time - Date.now())}` : "");

/**
 * A state, and when a delayed job is due or the lock of a running job ends.
 * @param {{state: State, due_ms: number | null, locked_until_ms?: number | null}} job
 */
export function stateBadge({ state, due_ms, locked_until_ms }) {
  const lockEnds = fromNow(locked_until_ms);
  const note = lockEnds ? `lock ends ${lockEnds}` : fromNow(due_ms);
  return make("span", { className: "badges" }, badge(state, STATES[state]), make("small", {}, note));
}

/** The whole text of a reason, with its line breaks. @param {string} reason */
export const reasonText = (reason) => make("span", { className: "whole" }, reason.replaceAll(" | ", "\n"));

/** @param {string} label @param {string | null | undefined} text */
const entry = (label, text) =>
  text == null ? [] : [make("dt", {}, label), make("dd", { className: "whole" }, printable(text))];

/** @param {{key?: string, key_base64?: string, value?: string, value_base64?: string}} header */
const headerText = ({ key, key_base64, value, value_base64 }) =>
  `${key ?? key_base64}=${value ?? (value_base64 ? `${value_base64} (base64)` : "")}`;

/** @param {string} queue @param {string} id */
async function showJob(queue, id) {
  const details = make("dl", { className: "job-details" });
  const problem = notice();
  const close = make("div", { className: "actions" }, button("Close", () => dialog.close()));
  const title = `Job ${id} of ${queue}`;
  const content = make("form", {}, make("h2", {}, title), details, problem.element, close);
  const dialog = make("dialog", { ariaLabel: title, onclose: () => dialog.remove() }, content);
  document.body.append(dialog);
  dialog.showModal();

  try {
    const job = await data(path`/queues/${queue}/jobs/${id}`);
    details.append(
      ...entry("State", job.state + (job.behind_transaction ? ", behind an open transaction" : "")),
      ...entry("Blocked by", job.blocked_by && `job ${job.blocked_by}, which is ${job.blocker_state ?? "finished"}`),
      ...entry("Lock ends", job.locked_until_ms && moment(job.locked_until_ms)),
      ...entry("Attempts", job.attempts?.toString()),
      ...entry("Reason", job.reason?.replaceAll(" | ", "\n")),
      ...entry("Identity", job.identity),
      ...entry("Key", job.key),
      ...entry("Key in base64", job.key_base64),
      ...entry("Headers", job.headers?.map(headerText).join("\n") || null),
      ...entry("Value", job.value),
      ...entry("Value in base64", job.value_base64),
    );
  } catch (error) {
    problem.report(error);
  }
}

/**
 * A queue's id opens the whole job, and the id of another share group's job opens its record.
 * @param {Pick<Summary, "group" | "topic" | "id">} job
 */
export function idLink({ group, topic, id }) {
  if (group === topic) return button(`job ${id}`, () => showJob(group, id), { className: "job-id" });

  const [partition, offset] = id.split(":");
  return make("a", { href: recordHref(topic, partition, offset), className: "name job-id" }, `job ${id}`);
}

/**
 * The start of a job's value, with its id and its key below.
 * @param {Summary} job @param {string} [absent] What to say if there is no value.
 */
export function jobSummary(job, absent = "No value") {
  const content = job.value ? make("code", { className: "clamped" }, printable(job.value)) : make("i", {}, absent);
  const below = [idLink(job), job.key ? `, key ${printable(job.key)}` : ""];
  return make("div", { className: "stack" }, content, make("small", { className: "clamped" }, ...below));
}
