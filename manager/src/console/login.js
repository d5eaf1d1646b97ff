// The page after a logout or a refused login.

import { forgetPassword } from "./session.js";

document.querySelector("button")?.addEventListener("click", async () => {
  // A password that is valid, but lacks a permission, would be sent again without a prompt.
  await forgetPassword();
  location.assign(`${location.origin}/`);
});
