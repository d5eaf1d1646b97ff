// The Raft group of one partition, as its replicas describe it now. The address of the page names it: #TOPIC/NUMBER.

import { ask, clock, find, make, show, write } from "./page.js";

/** The most elections in the table. */
const MAX_TERMS = 8;

export const chosen = () => {
  const [, topic, partition] = location.hash.match(/^#([\w.-]+)\/(\d+)$/) ?? [];
  return topic && { topic, partition };
};

/** Shows the chosen partition, or hides the section. */
export async function showPartition() {
  const wanted = chosen();
  const hash = location.hash;
  if (!wanted) {
    find("partition").hidden = true;
    return;
  }
  const group = await ask(`/v1/topics/${wanted.topic}/partitions/${wanted.partition}`).catch(ignoreMissing);
  if (location.hash !== hash) return;
  write(find("partition-name"), `${wanted.topic}/${wanted.partition}`);
  find("group").hidden = !group;
  if (group) showGroup(group);
  else write(find("partition-facts"), "This partition does not exist.");
  find("partition").hidden = false;
}

function ignoreMissing(error) {
  if (error.status !== 404) throw error;
}

function showGroup(group) {
  const leader = group.leader === null ? " without a leader" : "";
  const commit = group.commit.toLocaleString("en");
  write(find("partition-facts"), `Term ${group.term}${leader}, committed up to entry ${commit}`);
  const replicas = [...group.replicas].sort((one, other) => one.broker - other.broker);
  show(find("replicas"), replicas, {
    key: (replica) => replica.broker,
    create: makeReplica,
    update: (item, replica) => updateReplica(item, replica, group),
  });
  showTerms(group);
}

function makeReplica({ broker }) {
  const bar = make("progress", { max: 1, ariaLabel: `Log of broker ${broker}` });
  return make("li", {}, make("b", {}, `Broker ${broker}`), make("span"), bar, make("small"));
}

function updateReplica(item, { broker, progress }, group) {
  const [, role, bar, note] = item.children;
  item.dataset.state = stateOf(broker, progress, group);
  write(role, progress?.role ?? "no response");
  const last = Math.max(1, ...group.replicas.map((replica) => replica.progress?.last ?? 0));
  bar.value = (progress?.last ?? 0) / last;
  write(note, progress ? describe(progress, group.term) : "The replica will catch up when the broker is back.");
}

function stateOf(broker, progress, group) {
  if (!progress) return "away";
  if (broker === group.leader) return "leads";
  return progress.behind || !progress.votes ? "behind" : "copy";
}

function describe({ last, behind, votes, term }, newest) {
  const lacks = `${behind.toLocaleString("en")} entries behind`;
  const facts = [behind ? lacks : `caught up, at entry ${last.toLocaleString("en")}`];
  if (!votes) facts.push("not a voter yet");
  if (term < newest) facts.push(`still in term ${term}`);
  return facts.join(", ");
}

/** A column for each term, and a line for each broker. */
function showTerms({ elections, replicas }) {
  const terms = elections.slice(-MAX_TERMS);
  const ids = [...replicas.map((replica) => replica.broker), ...terms.map((term) => term.leader)];
  const brokers = [...new Set(ids)].sort((one, other) => one - other);
  const box = find("terms");
  const times = terms.map(({ time_us }) => clock(time_us));
  const shown = JSON.stringify([terms, brokers, times]);
  if (box.dataset.shown === shown) return;
  box.dataset.shown = shown;
  if (!terms.length) {
    box.replaceChildren(make("p", {}, "No election since this manager started."));
    return;
  }
  const row = (head, cells) => make("tr", {}, head, ...cells);
  const heads = terms.map(({ term }) => make("th", { scope: "col" }, `Term ${term}`));
  const clocks = times.map((time) => make("td", {}, make("time", {}, time)));
  const rows = brokers.map((broker) => {
    const cells = terms.map(({ leader }) =>
      make("td", {}, ...(leader === broker ? [make("i", {}, "leads")] : [])),
    );
    return row(make("th", { scope: "row" }, `Broker ${broker}`), cells);
  });
  box.replaceChildren(make("table", {}, row(make("td"), heads), ...rows, row(make("td"), clocks)));
}
