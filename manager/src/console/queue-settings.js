// The dialogs that create a queue and change its settings.

import { href } from "./address.js";
import { data, hasStatus, path } from "./api.js";
import { openDialog } from "./dialog.js";
import { parseDuration, typedDuration } from "./format.js";
import { replicasField } from "./replicas.js";
import { field, hint, input, row, select } from "./widgets.js";

/** @typedef {Record<string, string | number | boolean | null | undefined>} Settings As `POST /queues` takes them. */

/** The settings that are typed, in rows, each with its label and its help. */
const TYPED = [
  [
    ["attempts", "Attempts", "1 to 1000, or unlimited"],
    ["lock_ms", "Lock", "Such as 30s or 5min"],
    ["max_fetch", "Jobs per fetch", "0 for no limit"],
  ],
  [
    ["backoff_ms", "First backoff", "The wait after a failure"],
    ["max_backoff_ms", "Longest backoff", "Where its doubling stops"],
  ],
  [
    ["rate", "Rate", "Such as 10/s, or unlimited"],
    ["max_running", "Running jobs", "At most so many, or unlimited"],
  ],
];

/** The settings of a new queue that later belong to its topic. */
const OF_TOPIC = [
  ["retention_ms", "Keep finished jobs", "Such as 14d"],
  ["expire_after_ms", "Expire jobs after", "Deletes unfinished jobs too"],
];

/** @type {Record<string, Settings>} */
const ORDERS = {
  none: { ordered: false, on_failure: "continue" },
  continue: { ordered: true, on_failure: "continue" },
  hold: { ordered: true, on_failure: "hold" },
};

/** @param {string} name @param {Settings[string]} value */
function textOf(name, value) {
  if (value == null) return "";
  return name.endsWith("_ms") && value ? typedDuration(Number(value)) : String(value);
}

/** @param {string} name @param {string} text */
function valueOf(name, text) {
  if (name.endsWith("_ms")) return parseDuration(text);
  return /^\d+$/.test(text) && name !== "rate" ? Number(text) : text;
}

/** @param {string[][][]} rows @param {Settings} present Empty for a new queue. */
function settingsForm(rows, present) {
  const placeholder = present.name ? "unchanged" : "default";
  /** @type {HTMLInputElement[]} */
  const boxes = [];

  /** @param {string[]} _ */
  function fieldOf([name, label, help]) {
    const box = input(name, { defaultValue: textOf(name, present[name]), placeholder });
    boxes.push(box);
    return field(label, box, help);
  }

  const order = select("order", [
    ["none", "In any order"],
    ["continue", "One after the other, also after a failed job"],
    ["hold", "One after the other, and a failed job holds its key"],
  ]);
  const presentOrder = present.ordered ? String(present.on_failure) : "none";
  order.value = presentOrder;

  /** Only the edited settings, so that a concurrent change of another setting is kept. @returns {Settings} */
  function changes() {
    const edited = boxes.filter(({ value, defaultValue }) => value.trim() && value !== defaultValue);
    const values = edited.map(({ name, value }) => [name, valueOf(name, value.trim())]);
    return { ...Object.fromEntries(values), ...(order.value !== presentOrder && ORDERS[order.value]) };
  }

  const content = [...rows.map((settings) => row(...settings.map(fieldOf))), field("The jobs of a key run", order)];
  return { content, changes };
}

/** `POST /queues` would change an existing queue. @param {string} name */
async function checkIsNew(name) {
  const unlessAbsent = (/** @type {unknown} */ error) => (hasStatus(error, 404) ? {} : Promise.reject(error));
  const topic = await data(path`/topics/${name}`).catch(unlessAbsent);
  if (topic.is_queue) throw new Error(`queue '${name}' already exists: change its settings on its page`);
}

export function createQueue() {
  const typed = input("name", { required: true, pattern: ".*\\S.*" });
  const partitions = input("partitions", { type: "number", min: "1", placeholder: "1" });
  const replicas = replicasField();
  const form = settingsForm([...TYPED, OF_TOPIC], {});

  openDialog({
    title: "Create a queue",
    content: [
      row(field("Name", typed), field("Partitions", partitions), replicas.element),
      replicas.warning,
      ...form.content,
    ],
    action: "Create",
    async submit() {
      const name = typed.value.trim();
      const layout = { partitions: partitions.valueAsNumber || undefined, replicas: replicas.value() };
      const json = { name, ...layout, ...form.changes() };

      await checkIsNew(name);
      await data("/queues", { method: "POST", json });
      location.hash = href("queues", name);
      return `Queue ${name} was created.`;
    },
  });
}

/** @param {string} name @param {() => void} reload */
export function changeQueue(name, reload) {
  const loaded = data(path`/queues/${name}`).then((present) => settingsForm(TYPED, present));
  const others = hint("The tab Configs lists all limits. The retention and the expiry are configs of the topic.");

  openDialog({
    title: `Change the settings of ${name}`,
    content: loaded.then((form) => [...form.content, others]),
    action: "Save",
    async submit() {
      const changes = (await loaded).changes();
      if (!Object.keys(changes).length) return "No setting was changed.";

      await data("/queues", { method: "POST", json: { name, ...changes } });
      reload();
      return `The settings of ${name} were changed.`;
    },
  });
}
