// The dialog that sends the jobs of a share group's dead letters again.

import { data, path } from "./api.js";
import { openDialog, warning } from "./dialog.js";
import { number } from "./format.js";
import { count } from "./page.js";
import { field, input, row, select } from "./widgets.js";

/** @param {string} group @param {{topic: string}[]} partitions @param {() => void} reload */
export function redrive(group, partitions, reload) {
  const topics = [...new Set(partitions.map(({ topic }) => topic))];
  const topic = select(
    "topic",
    topics.map((name) => [name, name]),
  );
  const to = input("to", { placeholder: "the same" });
  const force = select("force", [
    ["false", "Refuse"],
    ["true", "Send the jobs to them too"],
  ]);
  topic.required = true;
  openDialog({
    title: `Redrive the dead letters of ${group}`,
    content: [
      warning("This sends up to 1,000 failed jobs again, as new records. It continues where the last redrive stopped."),
      row(field("Jobs of topic", topic), field("To topic", to)),
      field("If other groups read that topic", force),
    ],
    action: "Redrive",
    async submit() {
      const query = new URLSearchParams({ consumer: group, to: to.value.trim() || topic.value, force: force.value });
      const target = `${path`/topics/${topic.value}/redrive`}?${query}`;
      const { redriven, missing, remaining } = await data(target, { method: "POST" });
      reload();
      return [
        `Redrove ${count(redriven, "job")}.`,
        missing ? ` ${count(missing, "dead letter")} had no copy of a job that is deleted.` : "",
        remaining ? ` ${number(remaining)} to go: redrive again.` : "",
      ].join("");
    },
  });
}
