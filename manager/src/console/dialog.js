// Every change begins with a dialog, which stays open with the reason if the cluster refuses.

import { printable } from "./format.js";
import { find, make, write } from "./page.js";
import { button, notice } from "./widgets.js";

const TOAST_MS = 6000;
let toastTimer = 0;

/** Says briefly what was done. @param {string} text */
export function toast(text) {
  write(find("toast"), printable(text));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => write(find("toast"), ""), TOAST_MS);
}

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {(Node | string)[]} content
 * @property {string} action The text of the button that submits.
 * @property {string} [dismiss] The text of the button that closes it without a change.
 * @property {boolean} [destroys]
 * @property {() => Promise<string | undefined>} submit Returns what it has done, or nothing to keep the dialog open.
 */

/**
 * Opens a dialog, and returns the button that submits it. Without a field, Cancel has the focus.
 * @param {Question} question
 */
export function openDialog({ title, content, action, dismiss = "Cancel", destroys = false, submit }) {
  const problem = notice();
  const confirm = make("button", { type: "submit", className: destroys ? "primary danger" : "primary" }, action);
  const cancel = button(dismiss, () => dialog.close());
  const actions = make("div", { className: "actions" }, cancel, confirm);
  const form = make("form", {}, make("h2", {}, printable(title)), ...content, problem.element, actions);
  const dialog = make("dialog", { ariaLabel: title, onclose: () => dialog.remove() }, form);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (confirm.ariaDisabled) return;
    confirm.ariaDisabled = "true";
    problem.report();
    try {
      const done = await submit();
      if (done) {
        dialog.close();
        toast(done);
      }
    } catch (error) {
      problem.report(error);
      // Closing the dialog does not take the request back.
      if (!dialog.open) toast(`${title}: ${problem.element.textContent}`);
    }
    confirm.ariaDisabled = null;
  });
  document.body.append(dialog);
  dialog.showModal();
  return confirm;
}

/** What a person must know before submitting. @param {string} text */
export const warning = (text) => make("p", { className: "warning" }, printable(text));
