// A list of jobs with its filters, which are part of the page's address, and with buttons that turn its pages.

import { address, remember } from "./address.js";
import { AFTER_DENIAL_MS, hasStatus, poll } from "./api.js";
import { freshness } from "./freshness.js";
import { showJob } from "./job.js";
import { jobButtons } from "./job-actions.js";
import { readPage } from "./job-pages.js";
import { make, write } from "./page.js";
import { Table } from "./table.js";
import { bar, button, finder, input } from "./widgets.js";

/** @import { Place, Source } from "./job-pages.js" */
/** @import { Job } from "./jobs.js" */

/**
 * @typedef {object} Listing
 * @property {string} label
 * @property {(reload: () => void) => import("./table.js").Column<Job>[]} columns
 * @property {HTMLSelectElement} order
 * @property {HTMLSelectElement[]} [filters] A change of these starts the list again.
 * @property {(signal: AbortSignal) => Promise<{sources: Source[], gap?: string}>} find
 * @property {() => string} none What to say if there is no job, without a full stop.
 * @property {string} [queue] The queue in which a job can be opened by its id.
 * @property {() => void} [onChange] Is called after a job was changed.
 */

const INTERVAL_MS = 3000;
/** A search for a key may read every job of the list. */
const SEARCH_INTERVAL_MS = 30_000;
/** @type {Place} */
const START = { source: "" };

/** @param {Job} job */
const rowKey = ({ group, topic, generation, id, letter }) => JSON.stringify([group, topic, generation, id, letter]);

/** The box that opens any job of a queue. @param {string} queue @param {() => void} reload */
function opener(queue, reload) {
  const label = "Open a job by id or deduplication id";
  const box = input("job", { placeholder: label, ariaLabel: label, value: address().query.get("job") ?? "" });

  function open() {
    const id = box.value.trim();
    if (!id) return;

    remember({ job: id });
    showJob(queue, id, (job) => jobButtons(job, reload)).addEventListener("close", () => remember({ job: "" }));
  }

  open();
  const form = make("form", { className: "bar opener" }, box, make("button", {}, "Open"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    open();
  });
  return form;
}

/** @param {AbortSignal} signal @param {Listing} listing */
export function jobList(signal, { label, columns, order, filters = [], find, none, queue, onChange }) {
  /** Where each page up to the shown one begins. */
  let places = [START];
  /** @type {Place | undefined} */
  let following;
  let reading = new AbortController();
  let reload = () => {};

  const state = freshness();
  const table = new Table(label, rowKey, columns(afterChange));
  // A search does not start with each keystroke.
  const key = finder("Jobs with this key", () => {});
  const place = make("span", { role: "status" });
  const previous = button("Previous", () => places.length > 1 && turnTo(places.slice(0, -1)));
  const next = button("Next", () => following && turnTo([...places, following]));
  const pager = make("div", { className: "pager" }, place, previous, next);

  function afterChange() {
    reload();
    onChange?.();
  }

  function drawPager() {
    pager.hidden = places.length < 2 && !following;
    write(place, `Page ${places.length}`);
    previous.ariaDisabled = String(places.length < 2);
    next.ariaDisabled = String(!following);
  }

  /** Abandons the requests for the page before, whose jobs must not appear under other filters. @param {Place[]} to */
  function turnTo(to) {
    reading.abort();
    reading = new AbortController();
    places = to;
    following = undefined;
    table.clear();
    drawPager();
    reload = follow(AbortSignal.any([signal, reading.signal]), to[to.length - 1]);
  }

  /** @param {AbortSignal} signal @param {Place} from */
  function follow(signal, from) {
    const query = { order: order.value, ...(key.value && { key: key.value }) };
    const empty = from === START ? `${none()}${query.key ? " with this key" : ""}.` : "No further jobs follow.";
    const usual = query.key ? SEARCH_INTERVAL_MS : INTERVAL_MS;
    let interval = 0;

    /** Only the first reading shows its progress, so that a refresh does not flicker. @param {Job[]} jobs */
    const onProgress = (jobs) => interval || table.update(jobs, "Searching\u2026");

    return poll(signal, () => interval || usual, state.report, async () => {
      const { sources, gap } = await find(signal);
      const { jobs, errors, next } = await readPage(sources, from, query, signal, onProgress);
      table.update(jobs, empty, errors[0] ?? gap);

      interval = errors.some((error) => hasStatus(error, 403)) ? Math.max(usual, AFTER_DENIAL_MS) : usual;
      following = next;
      drawPager();
    });
  }

  for (const control of [...filters, order, key]) control.addEventListener("change", () => turnTo([START]));
  turnTo([START]);
  table.element.classList.add("jobs");
  const controls = bar("", ...filters, order, key, queue ? opener(queue, afterChange) : "");
  return [state.element, controls, table.element, pager];
}
