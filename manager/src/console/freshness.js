// Says that a page could not be refreshed, why, and how old its content is. The style sheet marks the elements that
// follow this notice: it dims stale content, hides its claims that nothing exists, and hides content that is withdrawn.

import { hasStatus } from "./api.js";
import { toast } from "./dialog.js";
import { sentence } from "./format.js";
import { clock, make, write } from "./page.js";
import { logOut } from "./session.js";
import { button, hint } from "./widgets.js";

export async function endSession() {
  if (await logOut()) return;
  toast("The manager does not respond, so you are still logged in. Closing the browser logs you out.");
}

/** Its `report` is the one that `poll` needs. */
export function freshness() {
  const words = make("span");
  const otherUser = button("Log in as another user", endSession, { className: "other-user" });
  const element = make("p", { className: "notice", role: "alert" });
  let answeredAt = 0;

  /** @param {unknown} [error] */
  function report(error) {
    if (!error) answeredAt = Date.now();

    const isWithdrawn = hasStatus(error, 403, 404);
    const state = isWithdrawn ? "withdrawn" : "stale";
    const age = answeredAt && !isWithdrawn ? ` The content below is from ${clock(answeredAt * 1000)}.` : "";
    const parts = error ? [words, ...(hasStatus(error, 403) ? [otherUser] : [])] : [];

    element.dataset.state = error ? state : "current";
    write(words, error ? sentence(error) + age : "");
    if (parts.length !== element.childElementCount) element.replaceChildren(...parts);
  }

  return { element, report };
}

/**
 * The content and the actions of the page of one topic, group or broker. They are hidden until it is known to exist.
 * @param {HTMLElement[]} actions @param {HTMLElement[]} cards
 */
export function subject(actions, ...cards) {
  const state = freshness();
  const loading = hint("Loading\u2026");
  const hide = (/** @type {boolean} */ isHidden) => [...actions, ...cards].forEach((part) => (part.hidden = isHidden));

  /** @param {unknown} [error] */
  function report(error) {
    state.report(error);
    loading.remove();
    if (hasStatus(error, 403, 404)) hide(true);
  }

  hide(true);
  return { content: [state.element, loading, ...cards], report, reveal: () => hide(false) };
}
