// Managers, and the table of brokers and topics: one square for each copy of a partition.

import { count, find, make, show, write } from "./page.js";
import { link } from "./widgets.js";

/** More squares than this are not readable. Then the table has only numbers. */
const MAX_SQUARES = 6000;

const MEANING = {
  leads: "is the leader",
  copy: "is an in-sync replica",
  behind: "is out of sync",
  away: "is unavailable",
  idle: "is a replica, but the partition has no leader",
};

/** How many partitions can be shown one by one. */
export const room = (brokers) => Math.min(600, Math.max(1, Math.floor(MAX_SQUARES / Math.max(brokers, 1))));

export function showManagers({ managers_up, managers_down, leader }) {
  const up = managers_up.map((id) => ({ id, state: id === leader ? "leads" : "follows" }));
  const down = managers_down.map((id) => ({ id, state: "away" }));
  const managers = [...up, ...down].sort((one, other) => one.id - other.id);
  show(find("managers"), managers, { key: (manager) => manager.id, create: makeManager, update: updateManager });
}

function makeManager({ id }) {
  const state = make("small", {}, make("i"), make("span"));
  return make("li", { className: "node" }, make("b", {}, `Manager ${id}`), state, makeButtons());
}

/** `dev.js` fills it. */
const makeButtons = () => make("div", { className: "buttons" });

function updateManager(node, { id, state }) {
  node.dataset.node = id;
  node.dataset.state = state;
  const [square, text] = node.children[1].children;
  square.dataset.state = state === "follows" ? "copy" : state;
  write(text, state);
}

/** Shows each partition or, if there are too many, `summary`: a page of topics with their numbers. */
export function showBoard(brokers, partitions, summary) {
  find("board").style.setProperty("--brokers", brokers.length);
  find("board").classList.toggle("many", brokers.length > 6);
  showBrokers(brokers);
  const topics = summary ? summary.topics : byTopic(partitions);
  const update = (row, topic) => (summary ? updateNumbers(row, topic) : updateRow(row, topic, brokers));
  show(find("topics"), topics, {
    key: (topic) => `${topic.name}${summary ? " in numbers" : ""}`,
    create: makeRow,
    update,
  });
  keepOneTabStop();
  write(find("note"), summary ? noteForNumbers(summary) : noteFor(topics));
  find("legend").hidden = !topics.length || Boolean(summary);
}

function noteForNumbers({ topics, count: all }) {
  const part = topics.length < all ? ` These are the first ${topics.length} of ${count(all, "topic")}.` : "";
  return `There are too many partitions to show individually.${part} Search for a topic, or click its name.`;
}

function noteFor(topics) {
  if (topics.length) return "";
  return find("filter").value ? "No topics match your search." : "There are no topics yet.";
}

function byTopic(partitions) {
  const topics = new Map();
  for (const partition of partitions) {
    if (!topics.has(partition.topic)) topics.set(partition.topic, { name: partition.topic, partitions: [] });
    topics.get(partition.topic).partitions.push(partition);
  }
  // The cluster's own topics come last.
  const isOwn = ({ name }) => name.startsWith("__");
  return [...topics.values()].sort((one, other) => isOwn(one) - isOwn(other));
}

function showBrokers(brokers) {
  const corner = { id: "corner" };
  show(find("brokers"), [corner, ...brokers], {
    key: (broker) => broker.id,
    create: (broker) => (broker === corner ? make("td") : makeBroker(broker)),
    update: (cell, broker) => broker !== corner && updateBroker(cell, broker),
  });
}

const makeBroker = ({ id }) =>
  make("th", { className: "node", scope: "col" }, make("b", {}, `Broker ${id}`), make("small"), makeButtons());

function updateBroker(cell, broker) {
  cell.dataset.node = broker.id;
  cell.dataset.state = broker.state;
  const rack = broker.rack ? `, rack ${broker.rack}` : "";
  cell.title = `${broker.kafka} for Kafka clients, ${broker.peer} for other nodes${rack}`;
  write(cell.children[1], stateText(broker));
}

function stateText({ state, away_seconds, leads, partitions }) {
  if (state === "away") return away_seconds ? `away for ${duration(away_seconds)}` : "away";
  return `${state === "up" ? "" : `${state}, `}leads ${leads} of ${partitions}`;
}

export function duration(seconds) {
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

/** The first cell has the name, which leads to the topic's page. */
function makeRow({ name }) {
  const page = Object.assign(link("topics", name), { title: name });
  return make("tr", {}, make("th", { scope: "row" }, page, make("small")));
}

function writeNumbers(row, partitions, incomplete, trouble) {
  const note = row.firstElementChild.lastElementChild;
  write(note, incomplete ? `${incomplete} of ${partitions} ${trouble}` : count(partitions, "partition"));
  note.classList.toggle("warns", incomplete > 0);
}

const updateNumbers = (row, { partitions, whole }) =>
  writeNumbers(row, partitions, partitions - whole, "without a leader or a replica");

function updateRow(row, { name, partitions }, brokers) {
  const isIncomplete = ({ in_sync, replicas, adding = [], removing = [] }) =>
    in_sync.length + adding.length < replicas.length + removing.length;
  const offline = partitions.filter(({ leader }) => leader === null).length;
  if (offline) writeNumbers(row, partitions.length, offline, "without a leader");
  else writeNumbers(row, partitions.length, partitions.filter(isIncomplete).length, "under-replicated");
  while (row.children.length > brokers.length + 1) row.lastElementChild.remove();
  while (row.children.length < brokers.length + 1) row.append(make("td"));
  brokers.forEach((broker, place) => {
    show(row.children[place + 1], partitions, {
      key: ({ partition }) => partition,
      create: ({ partition }) => make("a", { href: `#${name}/${partition}` }),
      update: (square, partition) => updateSquare(square, partition, broker),
    });
  });
}

function updateSquare(square, partition, broker) {
  const state = stateOf(partition, broker);
  if (square.dataset.state === state) return;
  square.dataset.state = state;
  const name = `${partition.topic}/${partition.partition}`;
  square.title = state === "none" ? "" : `${name}: broker ${broker.id} ${MEANING[state]}`;
  square.setAttribute("aria-label", square.title);
  square.toggleAttribute("aria-hidden", state === "none");
}

function stateOf(partition, broker) {
  if (!partition.replicas.includes(broker.id) && !partition.removing?.includes(broker.id)) return "none";
  if (broker.state === "away") return "away";
  if (partition.leader === null) return "idle";
  if (partition.leader === broker.id) return "leads";
  return partition.in_sync.includes(broker.id) ? "copy" : "behind";
}

const squares = () => [...find("topics").querySelectorAll("td a:not([data-state=none])")];

/** Tab reaches the table once. The arrow keys move in it. */
function keepOneTabStop() {
  const all = squares();
  const current =
    all.find((square) => square === document.activeElement) ?? all.find((square) => square.tabIndex === 0);
  for (const square of all) {
    const index = square === (current ?? all[0]) ? 0 : -1;
    if (square.tabIndex !== index || !square.hasAttribute("tabindex")) square.tabIndex = index;
  }
}

function onKey(event) {
  const from = event.target.closest("td a");
  const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: 0, ArrowDown: 0 }[event.key];
  if (!from || step === undefined) return;
  event.preventDefault();
  const all = squares();
  let to = all[all.indexOf(from) + step];
  if (step === 0) {
    const row = from.closest("tr");
    const column = [...row.children].indexOf(from.parentElement);
    const next = event.key === "ArrowUp" ? row.previousElementSibling : row.nextElementSibling;
    to = next?.children[column]?.querySelector("a:not([data-state=none])");
  }
  if (!to) return;
  from.tabIndex = -1;
  to.tabIndex = 0;
  to.focus();
}

/** Marks the copies of one partition on all brokers, and no others. */
export function mark(className, href) {
  for (const square of find("topics").querySelectorAll("td a")) {
    square.classList.toggle(className, square.getAttribute("href") === href);
  }
}

export function listen() {
  const topics = find("topics");
  const target = (event) => event.target.closest?.("a")?.getAttribute("href");
  for (const kind of ["pointerover", "focusin"])
    topics.addEventListener(kind, (event) => mark("same", target(event)));
  for (const kind of ["pointerleave", "focusout"]) topics.addEventListener(kind, () => mark("same", null));
  topics.addEventListener("keydown", onKey);
}
