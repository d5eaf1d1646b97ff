// The buttons and dialogs that change one unfinished or held job.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { jobSummary } from "./job.js";
import { make } from "./page.js";
import { button } from "./widgets.js";

/** @typedef {import("./job.js").Summary & {state: string}} Job */
/** @typedef {{cause: "blocked" | "held_back" | "transaction", blocked_by?: string | null}} NotReady */

/** A list of keys does not know the values of their jobs. @param {Job} job */
const summary = (job) => jobSummary(job, job.value === undefined ? "The key's first job" : undefined);

/** A job that starts while its dialog is open must keep its lock. @param {Job} job @returns {Record<string, string>} */
const scope = (job) => (job.state === "running" ? { running: "true" } : {});

/** @param {Job} job */
const lockWarning = (job) =>
  job.state === "running" ? [warning("The job's worker loses its lock, but may continue to work.")] : [];

/** @param {Job} job @param {() => void} reload */
function cancel(job, reload) {
  const { group, topic, id } = job;
  const isHeld = job.state === "held";
  const verb = isHeld ? "Discard" : "Cancel";
  const effect = isHeld
    ? "The job will never run again, and gets no dead letter. The next job of its key can then run."
    : `The job will not be delivered to ${group} again or dead-lettered. Other groups can still read it.`;

  openDialog({
    title: `${verb} job ${id} of ${topic}?`,
    content: [summary(job), warning(effect), ...lockWarning(job)],
    action: `${verb} the job`,
    dismiss: "Keep the job",
    destroys: true,
    async submit() {
      const [partition, offset] = id.split(":");
      const query = new URLSearchParams({ consumer: group, partition, offset, ...scope(job) });
      await data(`${path`/topics/${topic}/cancel`}?${query}`, { method: "POST" });
      reload();
      return `Job ${id} was ${isHeld ? "discarded" : "cancelled"}.`;
    },
  });
}

/** What a due job still waits for. @param {NotReady} _ */
const stillWaits = ({ cause, blocked_by }) =>
  ({
    blocked: `stays blocked by ${blocked_by ? `job ${blocked_by}` : "an earlier job with the same key"}`,
    held_back: "stays held back by a limit",
    transaction: "waits until an open transaction ends",
  })[cause];

/** @param {Job} job @param {() => void} reload */
function retry(job, reload) {
  const { group, id } = job;
  const isHeld = job.state === "held";
  const effect = "The job keeps its place before the other jobs of its key. If it fails again, it is held again.";

  openDialog({
    title: `Run job ${id} of ${group} now?`,
    content: [summary(job), ...(isHeld ? [warning(effect)] : lockWarning(job))],
    action: isHeld ? "Retry the job" : "Run now",
    async submit() {
      const target = `${path`/queues/${group}/retry`}?${new URLSearchParams({ job: id, ...scope(job) })}`;
      /** @type {{not_ready?: NotReady[]}} */
      const { not_ready: [waits] = [] } = await data(target, { method: "POST" });
      reload();
      return waits ? `Job ${id} is due, but ${stillWaits(waits)}.` : `Job ${id} is due now.`;
    },
  });
}

/** Only a queue, whose group has the name of its topic, can retry a job. @param {Job} job @param {() => void} reload */
export function jobButtons(job, reload) {
  if (job.state === "failing") return "";

  const isHeld = job.state === "held";
  const mayRetry = job.topic === job.group && ["scheduled", "retrying", "running", "held"].includes(job.state);
  const label = isHeld || job.state === "running" ? "Retry" : "Run now";
  const now = mayRetry ? button(label, () => retry(job, reload)) : "";
  const remove = button(isHeld ? "Discard" : "Cancel job", () => cancel(job, reload), { className: "danger" });
  return make("span", { className: "badges" }, now, remove);
}
