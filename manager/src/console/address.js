// The address of the page says what it shows, so that links can be shared: #/SECTION/NAME/TAB?PARAMETERS.
// All other addresses, such as #TOPIC/NUMBER, belong to the overview.

/** @typedef {{section: string, name: string, tab: string, query: URLSearchParams}} Address */

/** The section is empty for the overview. @returns {Address} */
export function address() {
  const [, path = "", query = ""] = location.hash.match(/^#\/([^?]*)\??(.*)$/) ?? [];
  const [section = "", name = "", tab = ""] = path.split("/").map(decode);
  return { section, name, tab, query: new URLSearchParams(query) };
}

/** A person may have typed a lone percent sign. @param {string} part */
function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** @param {string[]} parts */
export const href = (...parts) => `#/${parts.map(encodeURIComponent).join("/")}`;

/** @param {string} topic @param {number | string} partition @param {number | string} offset */
export function recordHref(topic, partition, offset) {
  const query = new URLSearchParams({ from: "offset", offset: String(offset), partition: String(partition) });
  return `${href("topics", topic, "records")}?${query}`;
}

/**
 * Puts these parameters into the page's address, without an entry in the history. An empty value removes a parameter.
 * @param {Record<string, string>} state
 */
export function remember(state) {
  const all = { ...Object.fromEntries(address().query), ...state };
  const query = String(new URLSearchParams(Object.entries(all).filter(([, value]) => value)));
  history.replaceState(null, "", `${location.hash.split("?")[0]}${query && "?"}${query}`);
}
