// The console of a Flotilla cluster. It asks one manager once a second, and at once after an event.

import { duration, listen, mark, room, showBoard, showManagers } from "./board.js";
import { consoles, showDev } from "./dev.js";
import { followEvents } from "./events.js";
import { printable } from "./format.js";
import { endSession } from "./freshness.js";
import { followGroups } from "./groups.js";
import { foldNotices, withLinks } from "./notices.js";
import { chosen, showPartition } from "./partition.js";
import { ask, count, find, make, pause, show, visible, write } from "./page.js";
import { isOverview, route, title } from "./router.js";
import { followLogouts } from "./session.js";
import { followTraffic } from "./traffic.js";

const INTERVAL_MS = 1000;
/** With this many partitions, each answer takes the manager some time. Then the page asks less often. */
const MANY_PARTITIONS = 5000;
const LONG_INTERVAL_MS = 5000;

/** At the last answer. */
let brokerCount = 3;
let answeredAt = Date.now();
let interval = INTERVAL_MS;
let wake = () => {};
/** What the title of the tab says of the health. */
let sign = "";

async function refresh() {
  const me = await ask("/v1/me");
  showUser(me);
  if (!me.sees_cluster) return showNoHealth();
  if (!isOverview()) return showHealth(await ask("/v1/status"));
  const part = encodeURIComponent(find("filter").value.trim());
  const status = await ask("/v1/status");
  showHealth(status);
  showManagers(status);
  try {
    if (status.leader === null) showNoMap();
    else await showMap(part);
  } catch (error) {
    if (error.status !== 503) throw error;
    showNoMap();
  }
  await showDev();
}

async function showMap(part) {
  const [details, page, balance] = await Promise.all([
    ask("/v1/brokers"),
    ask(`/v1/partitions?limit=${room(brokerCount)}&contains=${part}`),
    ask("/v1/rebalance"),
  ]);
  const summary = page.next && (await ask(`/v1/topics?contains=${part}`));
  brokerCount = details.length;
  showBoard(details, page.partitions, summary);
  showBalance(balance);
  mark("chosen", location.hash);
  await showPartition();
}

function showNoMap() {
  const old = find("brokers").childElementCount ? " The last known state is shown." : "";
  write(find("note"), `Without a leading manager, the state of brokers and topics is unknown.${old}`);
  write(find("balance"), "");
}

function showHealth({ problems, notices = [], manager, brokers, partition_count, moving, backup }) {
  const isHealthy = problems.length === 0;
  document.body.dataset.health = isHealthy ? "good" : "bad";
  interval = partition_count < MANY_PARTITIONS ? INTERVAL_MS : LONG_INTERVAL_MS;
  const healthy = notices.length ? `Healthy, ${count(notices.length, "notice")}` : "Healthy";
  showSign(isHealthy ? "" : `(${problems.length}) `, isHealthy ? healthy : count(problems.length, "problem"));
  write(find("verdict"), isHealthy ? "The cluster is healthy." : "The cluster needs attention.");
  const facts = [count(brokers.length, "broker"), count(partition_count, "partition")];
  if (moving) facts.push(`${moving} moving`);
  if (backup?.age_seconds === null) facts.push("recovery point not known yet");
  else if (backup) facts.push(`backed up to ${duration(backup.age_seconds)} ago`);
  write(find("source"), `${facts.join(", ")} \u00b7 served by manager ${manager}`);
  showLines(isHealthy ? [whatMayStop(brokers)] : problems);
  showLines(notices, "notices", "warning");
  foldNotices(notices.length);
  find("others").replaceChildren();
}

function showNoHealth() {
  document.body.dataset.health = "hidden";
  showSign("", "");
  write(find("verdict"), "Your topics and queues");
  write(find("source"), "");
  showLines(["To see the health, the brokers and the events, you need an ACL that allows describe on the cluster."]);
  showLines([], "notices");
  foldNotices(0);
  find("others").replaceChildren();
}

/** The health in short, for the other pages. */
function showSign(inTitle, words) {
  sign = inTitle;
  document.title = sign + title();
  write(find("pulse"), words);
}

/** The line below "The cluster is healthy." So the page does not move when the first problem comes. */
function whatMayStop(brokers) {
  const needed = brokers.filter((broker) => !broker.may_stop).map((broker) => broker.id);
  if (!brokers.length) return "Start a broker, and it joins the cluster automatically.";
  if (brokers.length === 1) return "This cluster has a single broker, which stores the only copy of each partition.";
  return needed.length
    ? `Do not stop broker ${needed.join(" or ")} now: some partitions depend on it.`
    : "You may stop any one broker now.";
}

function showLines(lines, list = "problems", className = "") {
  show(find(list), lines.map(parts), {
    key: ([key]) => key,
    create: () => make("li", { className }),
    update: (item, [, text]) => item.textContent === text || item.replaceChildren(...withLinks(text)),
  });
}

/** Numbers in a problem change, such as the seconds since a broker left. Its line stays. */
const parts = (problem, place) => [`${place} ${problem.replace(/\d+ s\b/, "")}`, problem];

function showBalance({ replicas, leaders, copying, reasons }) {
  const [first, ...others] = [...replicas, ...leaders];
  const more = others.length ? `, and ${others.length} more` : "";
  const next = first && `Next move: ${first.partition} from broker ${first.from} to broker ${first.to}${more}.`;
  write(find("balance"), next ?? `${copying ? "No further moves" : "No moves"} are planned: ${reasons[0]}.`);
}

function showSilence(error) {
  document.body.dataset.health = "unknown";
  showSign("? ", "No response");
  write(find("source"), "");
  const manager = `The manager at ${location.host}`;
  write(find("verdict"), error.status ? `${manager} returned an error.` : `${manager} does not respond.`);
  const seconds = Math.round((Date.now() - answeredAt) / 1000);
  const ids = [...document.querySelectorAll("#managers .node")].map((node) => node.dataset.node).join(", ");
  showLines([
    error.status
      ? error.message
      : `This page shows the cluster as it was ${seconds} s ago, and retries every second.`,
    `The cluster may still be healthy. Each manager${ids && ` (${ids})`} serves this page at its own address.`,
  ]);
  show(find("others"), [...consoles], {
    create: ([id, href]) => make("a", { href }, `Open manager ${id}`),
  });
  interval = INTERVAL_MS;
}

async function run() {
  for (;;) {
    try {
      await refresh();
      answeredAt = Date.now();
    } catch (error) {
      showSilence(error);
    }
    await Promise.race([pause(interval), new Promise((resolve) => (wake = resolve))]);
    await visible();
  }
}

function showUser({ user }) {
  write(find("user"), printable(user ?? ""));
  find("logout").hidden = !user;
}

async function onChoice() {
  const wasHidden = find("overview").hidden;
  route();
  document.title = sign + title();
  if (wasHidden && isOverview()) wake();
  mark("chosen", location.hash);
  await showPartition().catch((error) => (error.status === 503 ? showNoMap() : showSilence(error)));
  if (chosen()) find("partition-name").focus({ preventScroll: true });
}

/** Escape closes the partition, and returns to its square. */
function onEscape(event) {
  if (event.key !== "Escape" || !chosen()) return;
  const square = document.querySelector("#topics a.chosen");
  location.hash = "";
  square?.focus();
}

route();
listen();
addEventListener("hashchange", onChoice);
addEventListener("keydown", onEscape);
find("filter").addEventListener("input", () => wake());
find("logout").addEventListener("click", endSession);
followLogouts();
followEvents(() => wake());
followTraffic();
followGroups();
run();
