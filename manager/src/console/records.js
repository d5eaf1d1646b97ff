// The tab that browses, filters and tails the records of a topic.

import { address, remember } from "./address.js";
import { moment, number, printable, runs, sentence } from "./format.js";
import { waiting } from "./held.js";
import { count, make, show, write } from "./page.js";
import { makeRecord, recordHeads } from "./record.js";
import { identity, Search, unquoted } from "./search.js";
import { button, field, hint, input, notice, select } from "./widgets.js";

/** @import { View } from "./tabs.js" */
/** @import { Topic } from "./topic.js" */

/** The fields that say what to find, with the values in the address. @param {() => void} onSubmit */
function searchForm(onSubmit) {
  const { query } = address();
  const given = (/** @type {string} */ name) => query.get(name) ?? "";
  const from = select("from", [
    ["newest", "Newest"],
    ["oldest", "Oldest"],
    ["time", "From a time"],
    ["offset", "From an offset"],
    ["live", "Live"],
  ]);
  from.value = given("from");
  from.value ||= "newest";
  const time = input("time", { type: "datetime-local", step: "1", required: true });
  time.value = moment(Date.parse(given("time")) || Date.now() - 3_600_000).slice(0, 19);
  const offset = input("offset", { type: "number", min: "0", required: true, value: given("offset") || "0" });
  const partition = input("partition", { type: "number", min: "0", placeholder: "all", value: given("partition") });
  const key = input("key", { placeholder: "any", value: given("key") });
  const filter = input("filter", {
    type: "search",
    placeholder: "Text, or a field: status = PAID",
    value: given("filter"),
  });
  const fields = [field("Show", from), field("Time", time), field("Offset", offset), field("Partition", partition)];
  const filters = [field("Exact key", key), field("Filter", filter)];
  const submit = make("button", { type: "submit" }, "Search");
  const element = make("form", { className: "search" }, ...fields, ...filters, submit);

  function adapt() {
    fields[1].hidden = time.disabled = from.value !== "time";
    fields[2].hidden = offset.disabled = from.value !== "offset";
  }

  /** Returns what is wanted, and puts it into the address. */
  function read() {
    const place = {
      time: time.disabled || !time.value ? "" : new Date(time.value).toISOString(),
      offset: offset.disabled ? "" : offset.value,
    };
    remember({
      from: from.value === "newest" ? "" : from.value,
      ...place,
      partition: partition.value,
      key: key.value,
      filter: filter.value,
    });
    return {
      from: place.time || place.offset || from.value.replace("oldest", "earliest"),
      partition: partition.value ? partition.valueAsNumber : undefined,
      key: key.value || undefined,
      filter: filter.value,
    };
  }

  from.addEventListener("change", () => {
    adapt();
    element.requestSubmit();
  });
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    onSubmit();
  });
  adapt();
  return { element, read };
}

/**
 * What a search has done so far, in words.
 * @param {Search} search @param {string} state @param {Topic["partitions"]} partitions Those that it reads.
 */
function status({ messages, scanned, remaining, skipped, undecoded, passed, unavailable, trouble }, state, partitions) {
  const held = waiting(partitions);
  const hasGaps = unavailable.size > 0 || skipped > 0;
  const found = count(messages.length, "record");
  const read = `${number(scanned)} of ${number(scanned + remaining)} offsets read`;
  const none = held ? "No committed records" : "No records";
  const whole = `${messages.length ? found : none}.${held ? "" : " The search is complete."}`;
  const texts = {
    searching: scanned ? `Searching: ${read}, ${found} found.` : "Searching\u2026",
    cancelled: `Cancelled: ${read}, ${found} found.`,
    failed: `Stopped: ${read}, ${found} found.`,
    done: hasGaps ? `The search is incomplete: ${found} found.` : remaining ? `${found}.` : whole,
    live: messages.length ? `Live: the last ${found}.` : "Live: waiting for records.",
    paused: `Paused: ${found}.`,
  };
  const notes = [
    texts[/** @type {keyof texts} */ (state)],
    held && `${held} an open transaction.`,
    state === "live" && remaining > 0 && `${number(remaining)} behind.`,
    passed > 0 && `${number(passed)} records were skipped to keep up.`,
    unavailable.size > 0 && `No leader responds for partition ${runs([...unavailable])}.`,
    skipped > 0 && `Batches that were too large to read: ${number(skipped)}.`,
    undecoded && `Some values are shown and filtered as raw bytes, because ${printable(undecoded)}.`,
    trouble && `${sentence(trouble)} Trying again.`,
  ];
  return notes.filter(Boolean).join(" ");
}

/** Saves records as JSON lines. @param {string} topic @param {Search} search */
function download(topic, { messages }) {
  const href = URL.createObjectURL(new Blob(messages.map((message) => `${JSON.stringify(message)}\n`)));
  make("a", { href, download: `${topic}.jsonl` }).click();
  URL.revokeObjectURL(href);
}

/** @param {AbortSignal} signal @param {Topic} topic @param {EventTarget} sent @returns {View<Topic>} */
export function recordsTab(signal, { name, partitions }, sent) {
  /** @type {Search} */
  let search;
  /** @type {import("./search.js").Wanted} */
  let wanted;
  let state = "";
  let latest = partitions;
  let running = new AbortController();
  const form = searchForm(begin);
  const problem = notice();
  const words = make("span", { role: "status" });
  const reading = hint("");
  const progress = make("progress", { ariaLabel: "Offsets read" });
  const stop = button("Cancel", halt, { name: "stop" });
  const resume = button("Continue", run, { name: "resume" });
  const save = button("Download", () => download(name, search), { title: "Save these records as JSON lines" });
  const more = button("Show more", run, { name: "more", className: "more" });
  const heads = recordHeads();
  const list = make("div", { className: "records" });

  function draw() {
    const isRunning = state === "searching" || state === "live";
    const read = partitions.filter(({ partition }) => partition === (wanted.partition ?? partition));
    write(words, status(search, state, read));
    const aboutKeys = /^\s*key\s*=/i.test(wanted.filter) ? " To search for a key, use the field Exact key." : "";
    write(reading, search.understood ? `The filter matches ${printable(search.understood)}.${aboutKeys}` : "");
    reading.hidden = !search.understood;
    write(stop, state === "live" ? "Pause" : "Cancel");
    words.dataset.state = state;
    stop.hidden = !isRunning;
    resume.hidden = isRunning || state === "done";
    more.hidden = state !== "done" || !search.remaining;
    heads.hidden = save.hidden = !search.messages.length;
    progress.hidden = state !== "searching";
    progress.value = search.scanned / Math.max(1, search.scanned + search.remaining);
    const isLinked = (/** @type {number} */ offset) => wanted.partition !== undefined && wanted.from === String(offset);
    const marked = unquoted(wanted.filter) ?? wanted.filter;
    show(list, search.messages, {
      key: identity,
      create: (message) => makeRecord(name, message, marked, isLinked(message.offset)),
    });
  }

  function begin() {
    wanted = form.read();
    search = new Search(name, wanted);
    partitions = latest;
    list.replaceChildren();
    run();
  }

  async function run() {
    running.abort();
    running = new AbortController();
    const ending = AbortSignal.any([signal, running.signal]);
    state = wanted.from === "live" ? "live" : "searching";
    problem.report();
    draw();
    try {
      await search.run(ending, draw);
      if (ending.aborted) return;
      state = "done";
    } catch (error) {
      if (ending.aborted) return;
      state = "failed";
      problem.report(error);
    }
    draw();
  }

  function halt() {
    running.abort();
    state = state === "live" ? "paused" : "cancelled";
    draw();
  }

  // New records would push the one that a person has opened out of sight.
  list.addEventListener("toggle", () => state === "live" && list.querySelector("[open]") && halt(), { capture: true });
  sent.addEventListener("sent", () => wanted.from === "newest" && !wanted.filter && begin(), { signal });
  begin();
  const line = make("div", { className: "progress" }, words, progress, stop, resume, save);
  return {
    content: [form.element, problem.element, reading, line, heads, list, more],
    update(topic) {
      latest = topic.partitions;
      search.grow(latest.length);
      // A search that has ended must not call itself complete once the records that it could not read are committed.
      if (state === "done") return;
      partitions = latest;
      draw();
    },
  };
}
