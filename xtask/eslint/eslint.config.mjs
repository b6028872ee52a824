import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.strict,
  { ignores: ["node/console/**"], languageOptions: { globals: globals.nodeBuiltin } },
  // The console's tests pass functions to the browser.
  {
    files: ["node/console/**", "node/tests/it/servers/console/**"],
    languageOptions: { globals: globals.browser },
  },
];
