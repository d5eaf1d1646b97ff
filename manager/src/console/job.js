// One job: its summary in a list, and the dialog with its whole content.

import { recordHref } from "./address.js";
import { data, hasStatus, path } from "./api.js";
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
 * @param {{state: string, due_ms: number | null, locked_until_ms?: number | null}} job
 */
export function stateBadge({ state, due_ms, locked_until_ms }) {
  const lockEnds = fromNow(locked_until_ms);
  const note = lockEnds ? `lock ends ${lockEnds}` : fromNow(due_ms);
  const kind = STATES[/** @type {State} */ (state)];
  return make("span", { className: "badges" }, badge(state, kind), make("small", {}, note));
}

/** The whole text of a reason. @param {string} reason */
export const reasonText = (reason) => make("span", { className: "whole" }, reason);

/** @param {string} label @param {string | null | undefined} text */
const entry = (label, text) =>
  text == null ? [] : [make("dt", {}, label), make("dd", { className: "whole" }, printable(text))];

/** @param {{key?: string, key_base64?: string, value?: string, value_base64?: string}} header */
const headerText = ({ key, key_base64, value, value_base64 }) =>
  `${key ?? key_base64}=${value ?? (value_base64 ? `${value_base64} (base64)` : "")}`;

/** @param {string} label @param {number | null | undefined} time */
const timeEntry = (label, time) => entry(label, time == null ? null : moment(time));

/** @param {string} queue @param {string} id A job's id, or else its deduplication id. */
async function lookUp(queue, id) {
  const byDeduplicationId = () => data(`${path`/queues/${queue}/jobs`}?${new URLSearchParams({ id })}`);
  if (!/^\d+:\d+$/.test(id)) return byDeduplicationId();

  try {
    const job = await data(path`/queues/${queue}/jobs/${id}`);
    const other = await byDeduplicationId().catch(() => job);
    return { ...job, namesake: other.id === id ? null : `Job ${other.id} has the deduplication id ${id}.` };
  } catch (error) {
    if (!hasStatus(error, 400, 404)) throw error;
    return byDeduplicationId().catch((other) => Promise.reject(hasStatus(other, 404) ? error : other));
  }
}

/**
 * Opens the dialog with a whole job, and returns the dialog.
 * @param {string} queue @param {string} id @param {(job: any) => Node | string} [buttonsOf]
 */
export function showJob(queue, id, buttonsOf = () => "") {
  const details = make("dl", { className: "job-details" });
  const problem = notice();
  const actions = make("div", { className: "actions" }, button("Close", () => dialog.close()));
  const title = make("h2", {}, printable(`Job ${id} of ${queue}`));
  const content = make("form", {}, title, details, problem.element, actions);
  const dialog = make("dialog", { ariaLabel: title.textContent, onclose: () => dialog.remove() }, content);
  document.body.append(dialog);
  dialog.showModal();

  lookUp(queue, id).then((job) => {
    details.append(...entry("Id", job.id === id ? null : job.id), ...entriesOf(job));
    // Each button opens a dialog of its own, after which these details are out of date.
    const buttons = buttonsOf({ ...job, group: queue, topic: queue });
    actions.prepend(make("span", { onclick: () => dialog.close() }, buttons));
  }, problem.report);
  return dialog;
}

/** @param {{state: string, awaits_redrive: boolean, behind_transaction?: boolean}} job */
function stateText({ state, awaits_redrive, behind_transaction }) {
  if (state === "failed" && !awaits_redrive) return "failed, and since redriven or discarded";
  return behind_transaction ? `${state}, behind an open transaction` : state;
}

/** @param {any} job As the schema `JobDetails` of the OpenAPI document describes it. */
const entriesOf = (job) => [
  ...entry("Note", job.namesake),
  ...entry("State", stateText(job)),
  ...entry("Blocked by", job.blocked_by && `job ${job.blocked_by}, which is ${job.blocker_state ?? "finished"}`),
  ...timeEntry("Timestamp", job.timestamp_ms),
  ...timeEntry("Due", job.due_ms),
  ...timeEntry("Lock ends", job.locked_until_ms),
  ...timeEntry("Failed at", job.failed_ms),
  ...entry("Attempts", job.attempts?.toString()),
  ...entry("Reason", job.reason),
  ...entry("Identity", job.identity),
  ...entry("Key", job.key),
  ...entry("Key in base64", job.key_base64),
  ...entry("Headers", job.headers?.map(headerText).join("\n") || null),
  ...entry("Value", job.value),
  ...entry("Value in base64", job.value_base64),
];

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
