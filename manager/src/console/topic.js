// The page of a topic: its figures and throughput, and tabs for the rest.

import { href, recordHref } from "./address.js";
import { data, offsetsInterval, path, poll } from "./api.js";
import { Chart } from "./chart.js";
import { configsTab, readable } from "./configs.js";
import { consumersTab } from "./consumers.js";
import { openDialog, typedName, warning } from "./dialog.js";
import { number, rate, size, total } from "./format.js";
import { subject } from "./freshness.js";
import { leaderWarnings } from "./gaps.js";
import { heldBack, stallWarning, transactionsHref } from "./held.js";
import { linkBanner } from "./link.js";
import { count, make, show, write } from "./page.js";
import { sourcesOf } from "./queue.js";
import { deleteQueue } from "./queue-actions.js";
import { recordsTab } from "./records.js";
import { sendRecord } from "./send.js";
import { numeric, Table } from "./table.js";
import { tabs } from "./tabs.js";
import { PAST_MS, Throughput } from "./throughput.js";
import { badge, bar, button, field, figures, heading, input, summary } from "./widgets.js";

/** @import { Config } from "./configs.js" */
/** @import { Link } from "./link.js" */
/** @import { Tab, View } from "./tabs.js" */

/**
 * @typedef {object} Partition
 * @property {number} partition
 * @property {number | null} leader
 * @property {number[]} replicas
 * @property {number[]} in_sync
 * @property {number | null} start
 * @property {number | null} end
 * @property {number | null} [last_stable]
 * @property {number | null} bytes
 */

/**
 * @typedef {object} Topic
 * @property {string} name
 * @property {Partition[]} partitions
 * @property {Config[] | null} configs
 * @property {Link} [link]
 * @property {boolean} [is_queue]
 * @property {(string | null)[]} [dead_letter_sources]
 */

/** @param {Partition} partition */
const records = ({ start, end }) => (start === null || end === null ? null : end - start);

/** @param {AbortSignal} signal @param {string} name */
export function topicPage(signal, name) {
  /** @type {Topic} */
  let topic;
  const facts = figures();
  const chart = new Chart("Records per second", rate, signal, PAST_MS);
  const throughput = new Throughput(name, (samples) => chart.update(samples), signal);
  /** Tells the tabs that this page has sent a record. */
  const sent = new EventTarget();
  /** @type {Tab<Topic>[]} */
  const all = [
    { name: "records", title: "Records", open: (signal, topic) => recordsTab(signal, topic, sent) },
    { name: "partitions", title: "Partitions", open: () => partitionsTab(name, () => addPartitions(topic, reload)) },
    { name: "groups", title: "Groups", open: (signal) => consumersTab(signal, name) },
    { name: "configs", title: "Configs", open: () => configsTab("topic", name, reload) },
  ];
  const views = tabs(signal, all);
  const queue = make("a", { href: href("queues", name), className: "name" }, "Open the queue");
  const remove = button("", () => (topic.is_queue ? deleteQueue(name) : deleteTopic(topic)), { className: "danger" });
  const actions = [
    queue,
    button("Send a record", () => sendRecord(topic, () => sent.dispatchEvent(new Event("sent"))), {
      className: "primary",
    }),
    remove,
  ];
  const stall = stallWarning(signal, name);
  const link = linkBanner();
  const gaps = make("div", { className: "warnings" });
  const banners = make("div", { className: "warnings" }, link.element, stall.element, gaps);
  const page = subject(actions, banners, summary(facts.element, chart.element), views.element);
  const reload = poll(
    signal,
    () => offsetsInterval(topic?.partitions),
    page.report,
    async () => {
      topic = await data(path`/topics/${name}`, { signal });
      page.reveal();
      queue.hidden = !topic.is_queue;
      write(remove, topic.is_queue ? "Delete queue" : "Delete topic");
      show(gaps, leaderWarnings(topic.partitions.filter(({ end }) => end === null)), { create: warning });
      facts.update(figuresOf(topic));
      throughput.add(topic.partitions);
      views.update(topic);
      link.update(topic.link);
      await stall.update(topic.partitions);
    },
  );
  return [heading(name, ...actions), ...page.content];
}

/** @param {Topic} topic */
function figuresOf({ partitions, configs }) {
  const config = (/** @type {string} */ name) => configs?.find((config) => config.name === name);
  const [retention, cleanup] = [config("retention.ms"), config("cleanup.policy")];
  return {
    Records: number(total(partitions.map(records))),
    Size: size(total(partitions.map(({ bytes }) => bytes))),
    Partitions: number(partitions.length),
    Replicas: number(partitions[0].replicas.length),
    ...(retention && cleanup?.value.includes("delete") && { Retention: readable(retention) || retention.value }),
    ...(cleanup && { Cleanup: cleanup.value.replace(",", ", ") }),
  };
}

/** @param {string} name @param {() => void} grow @returns {View<Topic>} */
function partitionsTab(name, grow) {
  const raft = (/** @type {Partition} */ { partition }) =>
    make("a", { href: `#${name}/${partition}`, className: "name", title: "Show the Raft group" }, String(partition));
  /** @param {Partition} partition */
  function replicas({ leader, replicas, in_sync }) {
    const badges = replicas.map((id) => {
      if (id === leader) return badge(`${id} leads`, "good");
      return leader === null || in_sync.includes(id) ? badge(String(id)) : badge(`${id} out of sync`, "warn");
    });
    return make("span", { className: "badges" }, ...(leader === null ? [badge("no leader", "bad")] : []), ...badges);
  }
  /** @param {Partition} partition */
  const first = ({ partition, start }) =>
    start === null
      ? number(start)
      : make("a", { href: recordHref(name, partition, start), className: "name" }, number(start));
  /** @param {Partition} partition */
  const held = (partition) =>
    heldBack(partition)
      ? make("a", { href: transactionsHref(name), className: "name" }, number(heldBack(partition)))
      : number(heldBack(partition));
  /** @type {Table<Partition>} */
  const table = new Table("Partitions", ({ partition }) => partition, [
    { title: "Partition", cell: raft, order: ({ partition }) => partition },
    { title: "Replicas", cell: replicas, order: ({ in_sync, replicas }) => in_sync.length - replicas.length },
    { ...numeric("First offset", (/** @type {Partition} */ { start }) => start, number, "minor"), cell: first },
    numeric("Next offset", ({ end }) => end),
    numeric("Records", records, number, "minor"),
    numeric("Size", ({ bytes }) => bytes, size),
    { ...numeric("Behind a transaction", heldBack, number, "minor"), cell: held },
  ]);
  return {
    content: [bar("", button("Add partitions", grow)), table.element],
    update: ({ partitions }) => table.update(partitions, ""),
  };
}

/** @param {Topic} topic @param {() => void} reload */
function addPartitions({ name, partitions }, reload) {
  const least = String(partitions.length + 1);
  const wanted = input("partitions", { type: "number", min: least, value: least, required: true });
  openDialog({
    title: `Add partitions to ${name}`,
    content: [
      field("New number of partitions", wanted, `The topic currently has ${number(partitions.length)}.`),
      warning(
        "Partitions cannot be removed. A key may move to another partition, which breaks the order of its records.",
      ),
    ],
    action: "Add partitions",
    async submit() {
      await data(path`/topics/${name}`, { method: "PATCH", json: { partitions: wanted.valueAsNumber } });
      reload();
      return `Topic ${name} now has ${count(wanted.valueAsNumber, "partition")}.`;
    },
  });
}

/** @param {Topic} topic */
function deleteTopic(topic) {
  const { name, partitions } = topic;
  const held = total(partitions.map(records));
  const sources = sourcesOf(topic);
  const forQueues =
    `This is the dead-letter topic of ${sources}. The failed jobs can then no longer be redriven, and jobs that ` +
    "fail later stay unfinished until the topic is created again.";
  const typed = typedName("topic", name);
  openDialog({
    title: `Delete topic ${name}?`,
    content: [
      warning(`This deletes ${held === null ? "all its records" : count(held, "record")}. It cannot be undone.`),
      sources && warning(forQueues),
      typed.element,
    ],
    action: "Delete topic",
    destroys: true,
    async submit() {
      typed.check();
      await data(path`/topics/${name}`, { method: "DELETE" });
      location.hash = href("topics");
      return `Topic ${name} was deleted.`;
    },
  });
}
