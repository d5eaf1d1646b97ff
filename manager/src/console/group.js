// The page of a group: its lag over time, its partitions, its members, its configs and the jobs of a queue.

import { address, href, recordHref } from "./address.js";
import { Ages } from "./ages.js";
import { data, offsetsInterval, path, poll } from "./api.js";
import { Chart } from "./chart.js";
import { configsTab } from "./configs.js";
import { typeOf } from "./consumers.js";
import { openDialog, warning } from "./dialog.js";
import { failedTab } from "./failed.js";
import { contains, duration, number, printable, runs, sentence, total } from "./format.js";
import { subject } from "./freshness.js";
import { lacksLag, leaderWarnings } from "./gaps.js";
import { jobsTab } from "./jobs.js";
import { keysTab } from "./keys.js";
import { count, make, show, write } from "./page.js";
import { ageText, deadLetterTopic, queueFigures, queueWarnings, sourcesOf } from "./queue.js";
import { deleteQueue, queueButtons } from "./queue-actions.js";
import { changeQueue } from "./queue-settings.js";
import { redrive } from "./redrive.js";
import { resetOffsets } from "./reset.js";
import { extendLag } from "./series.js";
import { numeric, Table } from "./table.js";
import { tabs } from "./tabs.js";
import { bar, button, figures, finder, heading, link, meter, summary } from "./widgets.js";

/** @import { View } from "./tabs.js" */
/** @typedef {{member: string, instance: string | null, client: string, host: string}} Member */

/**
 * @typedef {object} Position
 * @property {string} topic
 * @property {number} partition
 * @property {string | null} member
 * @property {string[]} [members] Several in a share group.
 * @property {number | null} committed
 * @property {number | null} end
 * @property {number | null} lag
 * @property {Record<string, number> | null} [records] Those of a share group, by their state.
 * @property {number | null} [next_due_ms]
 */

/**
 * @typedef {object} Group
 * @property {string} group
 * @property {string} [group_type]
 * @property {string} state
 * @property {string} assignor
 * @property {Member[]} members
 * @property {Position[]} partitions
 * @property {import("./configs.js").Config[] | null} configs
 * @property {number | null} [awaiting_redrive]
 * @property {boolean | null} [awaiting_redrive_complete]
 * @property {Record<string, number | null>} [awaiting_redrive_by_topic]
 * @property {import("./queue.js").KnownJobs} [jobs]
 * @property {boolean} [redrive_position]
 * @property {(string | null)[]} [dead_letter_sources] A name is null if the user may not see it.
 */

/** A member's line names this many of its topics. */
const MAX_TOPICS = 5;
/** The states of a share group's records, by their titles. */
const RECORDS = Object.entries({ Waiting: "waiting", Delayed: "delayed", Running: "locked" });

/** @param {Group} group */
const isShare = (group) => typeOf(group) === "share";

/** @param {Group} group */
const isQueue = (group) => isShare(group) && group.partitions.some(({ topic }) => topic === group.group);

/** The configs are known even while a leader does not respond. @param {Group} group */
const isOrdered = ({ jobs, configs }) =>
  jobs?.ordered ?? Boolean(configs?.some(({ name, value }) => name === "share.delivery.order" && value === "key"));

/** @param {number | null} milliseconds */
const age = (milliseconds) => (milliseconds ? duration(milliseconds) : "\u2013");

/** @param {Position[]} positions */
const lagOf = (positions) => total(positions.map(({ lag }) => lag));

/** @param {Position[]} positions @param {string} state */
const recordsIn = (positions, state) => total(positions.map(({ records }) => records?.[state]));

/**
 * @template Key
 * @param {Position[]} positions @param {(position: Position) => Key[]} keys
 */
function grouped(positions, keys) {
  /** @type {Map<Key, Position[]>} */
  const groups = new Map(positions.flatMap(keys).map((key) => [key, []]));
  for (const position of positions) keys(position).forEach((key) => groups.get(key)?.push(position));
  return groups;
}

/** @param {Group} group @param {Ages} ages */
function groupFigures(group, ages) {
  const { state, assignor, members, partitions } = group;
  // The broker counts only the topics that the user may see.
  const jobs = partitions.length ? group.jobs : null;
  if (isShare(group)) {
    const values = queueFigures(jobs, members.length);
    if (jobs?.failed && !group.awaiting_redrive_complete) values.Failed += "+";
    if (jobs?.ordered) values.Blocked = number(jobs.blocked);
    if (jobs?.oldest_blocked_ms) values["Oldest blocked"] = ageText(jobs.oldest_blocked_ms);
    if (jobs?.dropped) values.Dropped = number(jobs.dropped);
    return values;
  }

  return {
    Lag: number(partitions.length ? lagOf(partitions) : null),
    Members: number(members.length),
    State: state.replace(/.*Rebalance/, "Rebalancing"),
    Type: typeOf(group),
    "Oldest unread": age(ages.oldest(partitions)),
    Topics: number(new Set(partitions.map(({ topic }) => topic)).size),
    Partitions: number(partitions.length),
    Assignor: printable(assignor) || "\u2013",
  };
}

/** What the figures do not tell. @param {Group} group */
function troubles(group) {
  if (group.redrive_position) return ["This group only records which jobs were redriven, so it has no lag."];
  if (isShare(group)) {
    const texts = queueWarnings(group).map(({ text }) => text);
    const sources = sourcesOf(group);
    if (sources) texts.push(`This is a dead-letter queue: its jobs are the failed jobs of ${sources}.`);

    const failing = recordsIn(group.partitions, "archiving");
    if (failing) {
      texts.push(`Not yet in the dead-letter topic: ${count(failing, "job")}. If this persists, check that topic.`);
    }
    return texts;
  }

  const { length } = group.partitions.filter(({ committed, lag }) => committed === null && lag);
  if (!length) return [];
  return [`The group has no committed offset in ${count(length, "partition")}, so all records there count as lag.`];
}

/** @param {AbortSignal} signal @param {string} name */
export function groupPage(signal, name) {
  /** @type {Group} */
  let group;
  const ages = new Ages();
  const facts = figures();
  const top = summary(facts.element);
  /** @type {Chart | undefined} */
  let chart;
  /** A queue opens on its jobs, and any other group on its partitions. @type {import("./tabs.js").Tab<Group>} */
  const partitions = { name: "partitions", title: "Partitions", open: (_, group) => positionsTab(group, ages) };
  const views = tabs(signal, [
    { ...partitions, isShown: (it) => !isQueue(it) },
    { name: "jobs", title: "Jobs", isShown: isShare, open: (signal, it) => jobsTab(signal, it, reload) },
    { name: "keys", title: "Keys", isShown: isOrdered, open: (signal, it) => keysTab(signal, it, reload) },
    { name: "failed", title: "Failed jobs", isShown: isShare, open: (signal, it) => failedTab(signal, it, reload) },
    { ...partitions, isShown: isQueue },
    { name: "members", title: "Members", isShown: (it) => !isShare(it), open: membersTab },
    { name: "members", title: "Workers", isShown: isShare, open: membersTab },
    { name: "configs", title: "Configs", open: () => configsTab("group", name, reload) },
  ]);
  const again = button("Redrive failed jobs", () => redrive(name, reload));
  const letters = make("a", { className: "name", hidden: true }, "Dead letters");
  const controls = make("span", { className: "queue-controls" });
  const topic = make("a", { href: href("topics", name, "configs"), className: "name" }, "Topic");
  const settings = button("Settings", () => changeQueue(name, reload));
  const reset = button("Reset offsets", () => resetOffsets(group, reload));
  // Deleting only a queue's group would make its finished jobs run again.
  const remove = button("", () => (isQueue(group) ? deleteQueue(name) : deleteGroup(group)), { className: "danger" });
  const actions = [topic, letters, again, settings, reset, controls, remove];
  const warnings = make("div", { className: "warnings" });
  const failedJobs = make("a", { href: href(address().section, name, "failed") });
  const page = subject(actions, warnings, make("p", { className: "failures" }, failedJobs), top, views.element);
  const reload = poll(
    signal,
    () => offsetsInterval(group?.partitions),
    page.report,
    async () => {
      group = await data(path`/groups/${name}`, { signal });
      await ages.look(group.redrive_position || isShare(group) ? [] : group.partitions);
      page.reveal();
      facts.update(groupFigures(group, ages));
      write(remove, isQueue(group) ? "Delete queue" : "Delete group");
      topic.hidden = settings.hidden = !isQueue(group);
      again.hidden = !isShare(group) || isQueue(group);
      const buttons = isQueue(group) ? queueButtons(name, group.jobs, reload) : [];
      show(controls, buttons, { key: ({ textContent }) => textContent, create: (control) => control });

      const failed = deadLetterTopic(group);
      Object.assign(letters, { hidden: !failed, href: href("topics", failed ?? "") });
      const awaiting = group.awaiting_redrive;
      const verb = awaiting === 1 ? "awaits" : "await";
      write(failedJobs, awaiting ? `${count(awaiting, "failed job")} ${verb} a redrive.` : "");
      show(warnings, [...leaderWarnings(group.partitions.filter(lacksLag)), ...troubles(group)], { create: warning });

      if (!chart) {
        chart = new Chart(isShare(group) ? "Unfinished jobs" : "Lag", number, signal);
        top.append(chart.element);
      }
      chart.update(extendLag(name, lagOf(group.partitions)));
      views.update(group);
    },
  );
  return [heading(name, ...actions), ...page.content];
}

/** The offset at which the group continues. It opens that record. @param {string} title */
function offsetColumn(title) {
  /** @param {Position} position */
  const cell = ({ topic, partition, committed }) =>
    committed === null
      ? number(committed)
      : make("a", { href: recordHref(topic, partition, committed), className: "name" }, number(committed));
  return { ...numeric(title, (/** @type {Position} */ { committed }) => committed, number, "minor"), cell };
}

/** @param {Group} group @param {Ages} ages @returns {View<Group>} */
function positionsTab(group, ages) {
  /** @type {Position[]} */
  let positions = [];
  /** @type {Map<string | null, string>} */
  let clients = new Map();
  let most = 0;
  const client = (/** @type {Position} */ { member }) => printable(clients.get(member) ?? "\u2013");
  /** @type {import("./table.js").Column<Position>[]} */
  const columns = isShare(group)
    ? [
        offsetColumn("Start"),
        numeric("End", ({ end }) => end, number, "minor"),
        ...RECORDS.map(([title, state]) =>
          numeric(title, (/** @type {Position} */ { records }) => records?.[state]),
        ),
        numeric("Next due in", ({ next_due_ms }) => next_due_ms && Math.max(0, next_due_ms - Date.now()), age, "minor"),
      ]
    : [
        { title: "Client", cell: client, order: client, className: "minor" },
        offsetColumn("Committed"),
        numeric("End", ({ end }) => end, number, "minor"),
        numeric("Lag", ({ lag }) => lag),
        numeric("Oldest unread", (position) => ages.of(position), age),
      ];
  /** @type {Table<Position>} */
  const table = new Table("Partitions", ({ topic, partition }) => `${topic}/${partition}`, [
    { title: "Topic", cell: ({ topic }) => link("topics", topic), order: ({ topic }) => topic },
    numeric("Partition", ({ partition }) => partition, String),
    ...columns,
    {
      title: "",
      cell: ({ lag }) => (lag === null ? "" : meter(lag / Math.max(1, most), "Lag relative to the largest lag")),
      className: isShare(group) ? "gauge minor" : "gauge",
    },
  ]);
  const box = finder("Find topics", draw);

  function draw() {
    const empty = positions.length ? "No topics match your search." : "The group reads no topic that you may see.";
    table.update(
      positions.filter(({ topic }) => contains(topic, box.value)),
      empty,
    );
  }

  return {
    content: [bar("", box), table.element],
    update({ members, partitions }) {
      positions = partitions;
      clients = new Map(members.map(({ member, client }) => [member, client || member]));
      most = partitions.reduce((most, { lag }) => Math.max(most, lag ?? 0), 0);
      draw();
    },
  };
}

/** @param {AbortSignal} _ @param {Group} group @returns {View<Group>} */
function membersTab(_, group) {
  /** @type {Map<string | null, Position[]>} */
  let owned = new Map();
  /** @param {Member} member */
  function who({ member, instance, client }) {
    const ids = [member, ...(instance ? [`instance ${instance}`] : [])].map((id) => make("small", {}, printable(id)));
    return make("div", { className: "stack" }, make("b", {}, printable(client)), ...ids);
  }
  /** @param {Member} member */
  function assignment({ member }) {
    const topics = [...grouped(owned.get(member) ?? [], ({ topic }) => [topic])];
    const lines = topics
      .slice(0, MAX_TOPICS)
      .map(([topic, all]) =>
        make("span", {}, link("topics", topic), ` ${runs(all.map(({ partition }) => partition))}`),
      );
    const more = topics.length > MAX_TOPICS ? `and ${number(topics.length - MAX_TOPICS)} more` : "";
    return make("div", { className: "stack" }, ...lines, make("small", {}, topics.length ? more : "no partitions"));
  }
  /** @type {Table<Member>} */
  const table = new Table(isShare(group) ? "Workers" : "Members", ({ member }) => member, [
    { title: "Client", cell: who, order: ({ client }) => client },
    {
      title: "Host",
      cell: ({ host }) => printable(host.replace(/^\//, "")),
      order: ({ host }) => host,
      className: "minor",
    },
    { title: "Assignment", cell: assignment },
    ...(isShare(group) ? [] : [numeric("Lag", (/** @type {Member} */ { member }) => lagOf(owned.get(member) ?? []))]),
  ]);
  return {
    content: [table.element],
    update({ members, partitions }) {
      owned = grouped(partitions, ({ member, members }) => members ?? [member]);
      const none = isShare(group) ? "No worker is connected. HTTP workers are not listed." : undefined;
      table.update(members, none ?? "No consumer of this group is running.");
    },
  };
}

/** @param {Group} group */
function deleteGroup(group) {
  const name = group.group;
  const target = path`/groups/${name}`;
  const loss = group.redrive_position
    ? "If you delete this group, the next redrive resends the jobs of all dead letters that are still stored."
    : isShare(group)
      ? "This deletes the group's progress. If its workers then start at the earliest record, finished jobs run again."
      : "This deletes the group's offsets. Its consumers then start as configured by their auto.offset.reset.";
  const effect = warning(loss);
  if (isShare(group)) {
    // Without the broker's count, the general warning stays.
    data(`${target}?dry_run=true`, { method: "DELETE" }).then(
      (planned) => planned.warning && write(effect, sentence(planned.warning)),
      () => {},
    );
  }

  openDialog({
    title: `Delete group ${name}?`,
    content: [effect],
    action: "Delete group",
    destroys: true,
    async submit() {
      await data(target, { method: "DELETE" });
      location.hash = href("groups");
      return `Group ${name} was deleted.`;
    },
  });
}
