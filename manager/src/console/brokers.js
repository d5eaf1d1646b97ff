// The brokers with their disks, and the page of one: its version, what fills its disk, and its settings.

import { href } from "./address.js";
import { data, Failure, path, poll, request } from "./api.js";
import { valueCell } from "./configs.js";
import { contains, number, printable, size } from "./format.js";
import { freshness, subject } from "./freshness.js";
import { make } from "./page.js";
import { numeric, Table } from "./table.js";
import { badge, bar, card, figures, finder, heading, hint, link, meter } from "./widgets.js";

/** @import { Config } from "./configs.js" */

/**
 * @typedef {object} Disk
 * @property {number} id
 * @property {number | null} disk_bytes
 * @property {number | null} disk_free_bytes
 * @property {number} log_bytes
 * @property {Record<string, number>} topics
 */

/**
 * @typedef {object} Broker
 * @property {number} id
 * @property {"up" | "draining" | "away"} state
 * @property {string | null} [demoted]
 * @property {number} partitions
 * @property {number} leads
 * @property {number} feature_level
 * @property {string} kafka
 * @property {string | null} rack
 * @property {Disk} [disk]
 */

const INTERVAL_MS = 3000;
const SETTINGS_INTERVAL_MS = 15_000;
/** From these shares on, a disk is amber and red. */
const [FILLING, FULL] = [0.8, 0.9];
const STATES = /** @type {const} */ ({ up: "good", draining: "warn", away: "bad" });

/**
 * The manager knows the brokers even if none of them answers for the disks.
 * @param {AbortSignal} signal
 */
async function load(signal) {
  /** @type {[PromiseSettledResult<Broker[]>, PromiseSettledResult<{brokers: Disk[]}>]} */
  const [brokers, disks] = await Promise.allSettled([request("/v1/brokers", { signal }), data("/brokers", { signal })]);
  if (brokers.status === "rejected") throw brokers.reason;
  const known = disks.status === "fulfilled" ? disks.value.brokers : [];
  return {
    brokers: brokers.value.map((broker) => ({ ...broker, disk: known.find(({ id }) => id === broker.id) })),
    gap: disks.status === "rejected" ? disks.reason : undefined,
  };
}

/** The share of the file system that is in use. @param {Broker} broker */
const used = ({ disk }) =>
  disk?.disk_bytes && disk.disk_free_bytes !== null ? 1 - disk.disk_free_bytes / disk.disk_bytes : null;

/** @param {Broker} broker */
const stateBadge = ({ state, demoted }) =>
  state === "up" && demoted ? badge("demoted", "warn") : badge(state, STATES[state]);

/** @param {Broker} broker */
function diskUse(broker) {
  const share = used(broker);
  if (share === null) return "\u2013";
  const gauge = meter(share, "Disk in use", share >= FULL ? "bad" : share >= FILLING ? "warn" : "");
  const words = `${Math.round(100 * share)}% used, ${size(broker.disk?.disk_free_bytes)} free`;
  return make("div", { className: "stack" }, gauge, make("small", {}, words));
}

/** @param {AbortSignal} signal */
export function brokersPage(signal) {
  const name = (/** @type {Broker} */ { id }) =>
    make("a", { href: href("brokers", String(id)), className: "name" }, `Broker\u00a0${id}`);
  /** @type {Table<Broker>} */
  const table = new Table("Brokers", ({ id }) => id, [
    { title: "Broker", cell: name, order: ({ id }) => id },
    { title: "State", cell: stateBadge, order: ({ state }) => state },
    { title: "Kafka address", cell: ({ kafka }) => kafka, className: "minor" },
    { title: "Rack", cell: ({ rack }) => printable(rack ?? "\u2013"), order: ({ rack }) => rack, className: "minor" },
    numeric("Replicas", ({ partitions }) => partitions, number, "minor"),
    numeric("Leads", ({ leads }) => leads, number, "minor"),
    numeric("Logs", ({ disk }) => disk?.log_bytes, size),
    { title: "Disk", cell: diskUse, order: (broker) => used(broker) ?? -1, className: "gauge" },
  ]);
  const problem = freshness();
  poll(signal, INTERVAL_MS, problem.report, async () => {
    const { brokers, gap } = await load(signal);
    table.update(brokers, "No brokers have joined yet.", gap);
  });
  return [heading("Brokers"), problem.element, card(table.element)];
}

/** @param {AbortSignal} signal @param {string} id */
export function brokerPage(signal, id) {
  /** The largest first. @type {[name: string, bytes: number][]} */
  let topics = [];
  /** @type {unknown} */
  let gap;
  const facts = figures();
  /** @type {Table<[name: string, bytes: number]>} */
  const table = new Table("Topics", ([name]) => name, [
    { title: "Topic", cell: ([name]) => link("topics", name), order: ([name]) => name },
    numeric("Size", ([, bytes]) => bytes, size),
    {
      title: "",
      cell: ([, bytes]) => meter(bytes / Math.max(1, topics[0][1]), "Size relative to the largest topic"),
      className: "gauge",
    },
  ]);
  const box = finder("Find topics", draw);
  const settings = settingsOf(signal, id);
  const page = subject([], card(facts.element), card(bar("Disk use by topic", box), table.element), settings.element);

  function draw() {
    const empty = topics.length ? "No topics match your search." : "This broker reports no topics that you may see.";
    table.update(
      topics.filter(([name]) => contains(name, box.value)),
      empty,
      gap,
    );
  }

  async function update() {
    const found = await load(signal);
    const broker = found.brokers.find((broker) => String(broker.id) === id);
    if (!broker) throw new Failure(`broker ${id} does not exist`, 404);
    const { state, demoted, partitions, leads, disk, feature_level } = broker;
    page.reveal();
    facts.update({
      State: demoted ? `${state}, demoted` : state,
      Version: printable(settings.version() ?? "\u2013"),
      "Feature level": number(feature_level),
      Replicas: number(partitions),
      Leads: number(leads),
      Logs: size(disk?.log_bytes),
      Free: size(disk?.disk_free_bytes),
      Disk: size(disk?.disk_bytes),
    });
    topics = Object.entries(disk?.topics ?? {}).sort(([, one], [, other]) => other - one);
    gap = disk ? "" : (found.gap ?? "the broker does not report its disk");
    draw();
  }

  poll(signal, INTERVAL_MS, page.report, update);
  return [heading(`Broker ${id}`), ...page.content];
}

/** The card with the settings of a broker. @param {AbortSignal} signal @param {string} id */
function settingsOf(signal, id) {
  /** @type {{version: string | null, configs: Config[] | null} | undefined} */
  let broker;
  /** @type {Table<Config>} */
  const table = new Table("Settings", ({ name }) => name, [
    {
      title: "Name",
      cell: ({ name, documentation }) => make("b", { title: documentation }, name),
      order: ({ name }) => name,
    },
    { title: "Value", cell: valueCell },
    { title: "", cell: ({ is_default }) => (is_default ? "" : badge("set")) },
  ]);
  const box = finder("Find settings", draw, "setting");
  const problem = freshness();

  function draw() {
    if (!broker) return;
    const found = (broker.configs ?? []).filter(({ name }) => contains(name, box.value));
    const lacking = "To see the settings, you need an ACL that allows describe-configs on the cluster.";
    table.update(found, broker.configs ? "No settings match your search." : lacking);
  }

  poll(signal, SETTINGS_INTERVAL_MS, problem.report, async () => {
    broker = await data(path`/brokers/${id}`, { signal });
    draw();
  });
  const how = hint("The settings use Kafka's names. To change a cluster-wide setting, use flotilla cluster config.");
  return { element: card(bar("Settings", box), problem.element, table.element, how), version: () => broker?.version };
}
