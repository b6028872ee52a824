import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.strict,
  { ignores: ["node/clients/console/**"], languageOptions: { globals: globals.nodeBuiltin } },
  // The console's tests pass functions to the browser.
  {
    files: ["node/clients/console/**", "node/tests/it/servers/console/**"],
    languageOptions: { globals: globals.browser },
  },
];
