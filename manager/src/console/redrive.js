// The dialogs that send the jobs of a share group's dead letters again: all of a topic, or a single one.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { duration, number } from "./format.js";
import { jobSummary } from "./job.js";
import { count } from "./page.js";
import { field, input, row, select } from "./widgets.js";

const forceChoice = () =>
  select("force", [
    ["false", "Refuse"],
    ["true", "Send the jobs to them too"],
  ]);

/** Returns what it has done, in words. @param {string} topic @param {Record<string, string>} parameters */
async function send(topic, parameters) {
  const target = `${path`/topics/${topic}/redrive`}?${new URLSearchParams(parameters)}`;
  const { redriven, missing, uncertain, running, remaining, delay_ms } = await data(target, { method: "POST" });
  return [
    `Redrove ${count(redriven, "job")}.`,
    delay_ms ? ` The topic delays jobs by ${duration(delay_ms)}.` : "",
    missing ? ` ${count(missing, "dead letter")} could not be redriven: the job was deleted and no copy exists.` : "",
    uncertain ? ` Kept ${count(uncertain, "dead letter")} whose job cannot be verified: redrive each separately.` : "",
    running ? ` Kept ${count(running, "dead letter")} that workers of the dead-letter queue have received.` : "",
    remaining ? ` ${number(remaining)} to go: redrive again.` : "",
  ].join("");
}

/** @param {string} group @param {{topic: string}[]} partitions @param {() => void} reload */
export function redrive(group, partitions, reload) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  const topic = select(
    "topic",
    topics.map((name) => [name, name]),
  );
  const to = input("to", { placeholder: "the same topic" });
  const force = forceChoice();
  topic.required = true;
  openDialog({
    title: `Redrive the failed jobs of ${group}`,
    content: [
      warning("This sends up to 1,000 failed jobs again, as new records. It continues where the last redrive stopped."),
      row(field("Jobs of topic", topic), field("To topic", to)),
      field("If other groups read that topic", force),
    ],
    action: "Redrive",
    async submit() {
      const done = await send(topic.value, { consumer: group, to: to.value.trim() || topic.value, force: force.value });
      reload();
      return done;
    },
  });
}

/** @param {import("./failed.js").FailedJob} job @param {() => void} reload */
export function redriveOne(job, reload) {
  const { group, topic, partition, offset } = job;
  const isUncertain = job.status === "uncertain";
  const effect = isUncertain
    ? `Check this record first. If topic ${topic} was created again, this record is not the job that failed.`
    : `This sends the job to topic ${topic} again, as a new record. A later redrive does not repeat it.`;
  const force = forceChoice();

  openDialog({
    title: `Redrive job ${job.id} of ${group}`,
    content: [
      jobSummary(job),
      warning(effect),
      field("If other groups read that topic", force),
    ],
    action: "Redrive",
    async submit() {
      const letter = { partition: String(partition), offset: String(offset), include_uncertain: String(isUncertain) };
      const done = await send(topic, { consumer: group, force: force.value, ...letter });
      reload();
      return done;
    },
  });
}
