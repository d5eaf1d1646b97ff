// The bytes of a key or value, as JSON and as hex.

import { printable } from "./format.js";
import { make } from "./page.js";

/** @typedef {string | Uint8Array} Content Bytes if they are not UTF-8. */
/** @typedef {{form: "JSON" | "Number", text: string, schema?: number}} Known What such bytes mean. */

const BYTES_PER_LINE = 16;
/** A schema registry's serializers write a zero and the schema's id before a value. */
const SCHEMA_ID_BYTES = 5;
/** Deeper levels are not indented further, or a small value could fill gigabytes. */
const MAX_INDENT = 24;
const JSON_TOKEN = /("(?:[^"\\]|\\.)*")(\s*:)?|\{\s*\}|\[\s*\]|[{}[\],]|[^\s{}[\],]+/g;

/** @param {Content} content */
export const bytesOf = (content) => (typeof content === "string" ? new TextEncoder().encode(content) : content);

/** Small numbers are valid UTF-8, too, but no text. @param {Content} content */
export const isBinary = (content) => typeof content !== "string" || /[^\P{Cc}\t\n\r]/u.test(content);

/** @param {Uint8Array} bytes */
export const hexLine = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Lines with the position, the bytes, and those of them that are ASCII. @param {Uint8Array} bytes */
export function hexDump(bytes) {
  const lines = [];
  const width = 3 * Math.min(BYTES_PER_LINE, bytes.length);
  for (let at = 0; at < bytes.length; at += BYTES_PER_LINE) {
    const line = bytes.subarray(at, at + BYTES_PER_LINE);
    const ascii = String.fromCharCode(...line).replace(/[^ -~]/g, ".");
    lines.push(`${at.toString(16).padStart(4, "0")}  ${hexLine(line).padEnd(width)} ${ascii}`);
  }
  return lines.join("\n");
}

/** @param {string} text Pairs of digits, with or without spaces. */
export function parseHex(text) {
  const digits = text.replace(/\b0x|[\s:,]/gi, "");
  if (/[^\da-f]/i.test(digits) || digits.length % 2)
    throw new Error("write two hex digits for each byte, such as 00 ff 1a");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/**
 * What a well-known serializer has meant: JSON behind a schema's id, or a big-endian integer as Kafka Streams writes it.
 * @param {Content} content @returns {Known | null}
 */
export function recognize(content) {
  if (!isBinary(content)) return null;
  const bytes = bytesOf(content);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const rest = bytes[0] === 0 ? new TextDecoder().decode(bytes.subarray(SCHEMA_ID_BYTES)) : "";
  if (isJson(rest)) return { form: "JSON", text: rest, schema: view.getUint32(1) };
  if (bytes.length === 8) return { form: "Number", text: String(view.getBigInt64(0)) };
  return bytes.length === 4 ? { form: "Number", text: String(view.getInt32(0)) } : null;
}

/** Whether a text is an object or an array. @param {string} text */
export function isJson(text) {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
}

/**
 * Indents and colours valid JSON. It keeps each token as it is written: `JSON.parse` would round large numbers, reorder
 * keys and drop repeated ones.
 * @param {string} text
 */
export function prettyJson(text) {
  const nodes = new DocumentFragment();
  const span = (/** @type {string} */ className, /** @type {string} */ token) =>
    make("span", { className }, printable(token));
  let depth = 0;
  const newLine = (/** @type {number} */ change) => `\n${"  ".repeat(Math.min((depth += change), MAX_INDENT))}`;
  for (const [token, string, colon] of text.matchAll(JSON_TOKEN)) {
    if (colon) nodes.append(span("property", string), ": ");
    else if (string) nodes.append(span("string", string));
    else if (token === "{" || token === "[") nodes.append(token + newLine(1));
    else if (token === "}" || token === "]") nodes.append(newLine(-1) + token);
    else if (token === ",") nodes.append(token + newLine(0));
    else nodes.append(/^[{[]/.test(token) ? token.replace(/\s/g, "") : span("literal", token));
  }
  return nodes;
}
