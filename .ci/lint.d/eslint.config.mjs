// The rules for JavaScript. lint.py copies this file beside the installed packages, so that its imports resolve.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["**/console/**"], languageOptions: { globals: globals.browser } },
  { ignores: ["**/console/**"], languageOptions: { globals: globals.node } },
];
