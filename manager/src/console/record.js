// One record: a line, which opens to its key, value and headers.

import { href, recordHref } from "./address.js";
import { bytesOf, hexDump, hexLine, isBinary, isJson, prettyJson, recognize } from "./content.js";
import { toast } from "./dialog.js";
import { reasonOf } from "./failed.js";
import { moment, number, printable, sentence, size } from "./format.js";
import { count, make } from "./page.js";
import { bar, button } from "./widgets.js";

/** @import { Content, Known } from "./content.js" */
/** @typedef {{key?: string | null, key_base64?: string, value?: string | null, value_base64?: string}} Pair */

/**
 * @typedef {{
 *   key?: string, key_schema?: number, key_schema_guid?: string, key_error?: string,
 *   value?: string, value_schema?: number, value_schema_guid?: string, value_error?: string
 * }} Decoded
 * @typedef {Pair & {
 *   partition: number, offset: number, timestamp_ms: number, headers?: Pair[], bytes: number, truncated: boolean,
 *   decoded?: Decoded
 * }} Message
 * @typedef {{content: Content | null, known?: Known | null, schema?: number | string, error?: string}} Part
 *   A key or a value.
 */

/** More characters do not fit into a line. */
const PREVIEW = 200;
/** Of the text before a match, a line keeps this much. */
const BEFORE_MATCH = 30;
/** A longer name would leave no room for the reason of a dead letter. */
const QUEUE_CHARS = 40;
const MAX_HEADERS = 200;
const COLUMNS = ["Time", "Partition", "Offset", "Key", "Value", "Size"];

/** @param {Pair} pair @param {"key" | "value"} part @returns {Content | null} */
function contentOf(pair, part) {
  const base64 = pair[`${part}_base64`];
  return base64 === undefined ? (pair[part] ?? null) : Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0));
}

/** @param {Message} message @param {"key" | "value"} name @returns {Part} */
function partOf(message, name) {
  const [content, decoded = {}] = [contentOf(message, name), message.decoded];
  const text = decoded[name];
  /** @type {Known | null} */
  const known = text === undefined ? (content ? recognize(content) : null) : { form: "JSON", text };
  const schema = decoded[`${name}_schema`] ?? decoded[`${name}_schema_guid`] ?? known?.schema;
  return { content, known, schema, error: decoded[`${name}_error`] };
}

/**
 * The start of a key or value, or the part with the text that was searched.
 * @param {Part} part @param {string} filter
 */
function preview({ content, known }, filter) {
  if (content === null || content === "") return make("i", {}, content === null ? "null" : "empty");
  if (!known && isBinary(content))
    return make("span", { className: "hex" }, hexLine(bytesOf(content).subarray(0, PREVIEW / 3)));
  const text = known?.text ?? String(content);
  const at = filter ? text.search(new RegExp(filter.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&"), "iu")) : -1;
  if (at < 0) return printable(text.slice(0, PREVIEW));
  const [start, end] = [at > 2 * BEFORE_MATCH ? at - BEFORE_MATCH : 0, at + filter.length];
  const [before, match, after] = [text.slice(start, at), text.slice(at, end), text.slice(end, end + PREVIEW)].map(
    printable,
  );
  return make("span", {}, start ? "\u2026" : "", before, make("mark", {}, match), after);
}

/** @param {(Node | string)[]} cells */
const columns = (cells) => cells.map((cell, at) => make("span", { className: COLUMNS[at].toLowerCase() }, cell));

export const recordHeads = () => make("div", { className: "line heads", ariaHidden: "true" }, ...columns(COLUMNS));

/** @param {string} topic @param {Message} message @param {string} filter @param {boolean} isOpen */
export function makeRecord(topic, message, filter, isOpen) {
  const { timestamp_ms, partition, offset, bytes } = message;
  const previews = [preview(partOf(message, "key"), filter), preview(partOf(message, "value"), filter)];
  const cells = columns([moment(timestamp_ms), String(partition), String(offset), ...previews, size(bytes)]);
  const line = make("summary", { className: "line" }, ...cells, failure(message.headers ?? []));
  const record = make("details", { open: isOpen }, line);
  record.addEventListener("toggle", () => record.append(details(topic, message)), { once: true });
  return record;
}

/** @param {string} topic @param {Message} message */
function details(topic, message) {
  const { partition, offset, bytes, truncated, headers = [] } = message;
  const here = make("a", { href: recordHref(topic, partition, offset), className: "name" }, "Link to this record");
  const parts = [viewer("Value", partOf(message, "value")), viewer("Key", partOf(message, "key"))];
  if (headers.length) parts.push(headerList(headers));
  if (truncated) {
    const cut = `This record is ${size(bytes)}, so only its beginning is shown. flotilla consume prints it in full.`;
    parts.unshift(make("p", { className: "warning" }, cut));
  }
  return make("div", { className: "record" }, ...parts, make("span", { className: "links" }, here, ...origin(headers)));
}

/** The own headers of a dead letter, which follow those of its job. @param {Pair[]} headers @param {string[]} names */
const letterHeaders = (headers, names) =>
  names.map((name) => headers.filter(({ key }) => key === `__dlq.errors.${name}`).at(-1)?.value);

/** The queue, the attempts and the reason of a dead letter. Empty for other records. @param {Pair[]} headers */
function failure(headers) {
  const [group, attempts, reason, message] = letterHeaders(headers, ["group", "delivery.count", "reason", "message"]);
  if (!group) return "";
  const after = attempts ? ` after ${count(Number(attempts), "attempt")}` : "";
  const why = reasonOf({ reason, message }).slice(0, PREVIEW);
  const queue = group.length > QUEUE_CHARS ? `${group.slice(0, QUEUE_CHARS)}\u2026` : group;
  return make("span", { className: "failure" }, `Failed in ${printable(queue)}${after}: ${why}`);
}

/** The links of a dead letter. @param {Pair[]} headers */
function origin(headers) {
  const [topic, partition, offset, group] = letterHeaders(headers, ["topic", "partition", "offset", "group"]);
  if (!topic || !partition || !offset) return [];
  const original = make("a", { href: recordHref(topic, partition, offset), className: "name" }, "The original record");
  if (!group) return [original];
  return [original, make("a", { href: href("groups", group, "failed"), className: "name" }, "The job's queue")];
}

/** @param {Pair[]} headers */
function headerList(headers) {
  /** @param {Content | null} content */
  function whole(content) {
    if (!content) return preview({ content }, "");
    return isBinary(content)
      ? make("span", { className: "hex" }, hexLine(bytesOf(content)))
      : printable(String(content));
  }
  const rows = headers
    .slice(0, MAX_HEADERS)
    .flatMap((header) => [
      make("dt", {}, whole(contentOf(header, "key"))),
      make("dd", {}, whole(contentOf(header, "value"))),
    ]);
  const title =
    headers.length > MAX_HEADERS ? `The first ${MAX_HEADERS} of ${number(headers.length)} headers` : "Headers";
  return make("div", { className: "headers" }, bar(title), make("dl", {}, ...rows));
}

/**
 * A key or value in the form that suits it, with buttons for the others.
 * @param {string} title @param {Part} part
 */
function viewer(title, { content, known, schema, error }) {
  const box = make("pre", { tabIndex: 0, ariaLabel: title });
  const className = title.toLowerCase();
  if (!content) {
    box.append(preview({ content }, ""));
    return make("div", { className }, bar(title), box);
  }
  const text = known?.text ?? (typeof content === "string" ? content : new TextDecoder().decode(content));
  const hasJson = known ? known.form === "JSON" : !isBinary(content) && isJson(text);
  /** @type {Record<string, () => Node | string>} */
  const forms = {
    ...(hasJson && { JSON: () => prettyJson(text) }),
    [known?.form === "Number" ? "Number" : "Text"]: () => printable(text),
    Hex: () => hexDump(bytesOf(content)),
  };
  const choices = Object.keys(forms).map((form) => button(form, () => choose(form), { name: form }));
  /** @param {string} form */
  function choose(form) {
    for (const choice of choices) choice.ariaPressed = String(choice.name === form);
    box.className = form.toLowerCase();
    box.replaceChildren(forms[form]());
  }
  choose(isBinary(content) && !known ? "Hex" : Object.keys(forms)[0]);
  const copy = async () => {
    await navigator.clipboard.writeText(box.className === "hex" ? hexLine(bytesOf(content)) : text);
    toast(`The ${className} was copied.`);
  };
  // Browsers have a clipboard only for HTTPS and for this computer.
  const controls = [
    make("div", { className: "choices" }, ...choices),
    button("Copy", copy, { hidden: !isSecureContext }),
  ];
  const named = schema === undefined ? title : `${title}, schema ${schema}`;
  const reason = error ? [make("p", { className: "warning" }, sentence(error))] : [];
  return make("div", { className }, bar(named, ...controls), ...reason, box);
}
