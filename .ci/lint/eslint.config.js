// ESLint's recommended rules. Files in a `web` directory run in a browser, and all others in Node.js.

import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { files: ["**/web/**/*.{js,mjs}"], languageOptions: { globals: globals.browser } },
  { ignores: ["**/web/**"], languageOptions: { globals: globals.node } },
];
