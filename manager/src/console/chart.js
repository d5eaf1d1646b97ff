// A line chart of one series, with a scale, times, and the value under the pointer.

import { moment, short } from "./format.js";
import { make, write } from "./page.js";
import { SPAN_MS } from "./series.js";

/** @import { Sample } from "./series.js" */

const HEIGHT = 132;
const MARGIN = { top: 8, right: 8, bottom: 22, left: 48 };
/** The line is broken between samples that are further apart: the page was not watching. */
const GAP_MS = 30_000;
const TIME_STEPS_MS = [15_000, 30_000, 60_000, 120_000, 300_000, SPAN_MS];
const TIME_LABEL_WIDTH = 90;

/** @param {string} tag @param {Record<string, string | number>} attributes @param {string} [text] */
function shape(tag, attributes, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.textContent = text;
  return element;
}

/** Round values from 0 to at least `most`. @param {number} most */
function scale(most) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, most / 4)));
  const step = power * ([1, 2, 5].find((factor) => 4 * factor * power >= most) ?? 10);
  return Array.from({ length: Math.max(1, Math.ceil(most / step)) + 1 }, (_, at) => at * step);
}

/** The stretches without a gap. @param {Sample[]} samples */
function stretches(samples) {
  /** @type {Sample[][]} */
  const found = [];
  samples.forEach((sample, at) => {
    if (sample.value === null) return;
    const before = samples[at - 1];
    if (!before || before.value === null || sample.time - before.time > GAP_MS) found.push([]);
    found[found.length - 1].push(sample);
  });
  return found;
}

/** @param {number} time */
const timeOfDay = (time) => moment(time).slice(11, 19);

export class Chart {
  /** @type {Sample[]} */
  #samples = [];
  /** Where the pointer is, from the left edge. @type {number | undefined} */
  #pointer;
  #svg = shape("svg", { height: HEIGHT, role: "img" });
  #reading = make("span");
  #title;
  #format;
  #minSpan;

  /**
   * @param {string} title @param {(value: number | null) => string} format @param {AbortSignal} signal
   * @param {number} minSpan The time that it covers at least, in milliseconds.
   */
  constructor(title, format, signal, minSpan = 60_000) {
    this.#minSpan = minSpan;
    this.#title = title;
    this.#format = format;
    const caption = make("figcaption", {}, make("b", {}, title), this.#reading);
    this.element = make("figure", { className: "chart" }, caption, this.#svg);
    this.#svg.addEventListener("pointermove", (event) => this.#point(event.clientX));
    this.#svg.addEventListener("pointerleave", () => this.#point());
    addEventListener("resize", () => this.#draw(), { signal });
  }

  /** @param {Sample[]} samples At least one. */
  update(samples) {
    this.#samples = samples;
    this.#draw();
  }

  /** @param {number} [clientX] */
  #point(clientX) {
    this.#pointer = clientX && clientX - this.#svg.getBoundingClientRect().left;
    this.#draw();
  }

  #draw() {
    const [samples, pointer, last] = [this.#samples, this.#pointer, this.#samples.at(-1)];
    const [left, right, bottom] = [MARGIN.left, this.#svg.clientWidth - MARGIN.right, HEIGHT - MARGIN.bottom];
    if (!last || right <= left) return;
    const span = Math.max(this.#minSpan, last.time - samples[0].time);
    const most = Math.max(...samples.map(({ value }) => value ?? 0));
    const levels = scale(most);
    const x = (/** @type {number} */ time) => right - ((last.time - time) / span) * (right - left);
    const y = (/** @type {number | null} */ value) =>
      bottom - ((value ?? 0) / levels[levels.length - 1]) * (bottom - MARGIN.top);

    const shapes = levels.flatMap((level) => [
      shape("line", { x1: left, x2: right, y1: y(level), y2: y(level) }),
      shape("text", { class: "level", x: left - 8, y: y(level) + 4 }, short(level)),
    ]);
    const step = TIME_STEPS_MS.find((step) => right - x(last.time - step) >= TIME_LABEL_WIDTH) ?? SPAN_MS;
    for (let time = last.time - (last.time % step); x(time) >= left; time -= step) {
      if (x(time) < right - 24)
        shapes.push(shape("text", { class: "time", x: x(time), y: HEIGHT - 4 }, timeOfDay(time)));
    }
    for (const stretch of stretches(samples)) {
      const points = stretch.map(({ time, value }) => `${x(time)},${y(value)}`).join(" ");
      const base = `${x(stretch[stretch.length - 1].time)},${bottom} ${x(stretch[0].time)},${bottom}`;
      shapes.push(shape("polygon", { points: `${points} ${base}` }), shape("polyline", { points }));
    }
    const distance = (/** @type {Sample} */ { time }) => Math.abs(x(time) - (pointer ?? right));
    const marked = samples.reduce((best, sample) => (distance(sample) < distance(best) ? sample : best));
    if (marked.value !== null) shapes.push(shape("circle", { cx: x(marked.time), cy: y(marked.value), r: 3.5 }));
    this.#svg.replaceChildren(...shapes);
    this.#svg.ariaLabel = `${this.#title}: ${this.#format(last.value)} now, at most ${this.#format(most)}`;
    write(this.#reading, `${this.#format(marked.value)} ${marked === last ? "now" : `at ${timeOfDay(marked.time)}`}`);
  }
}
