// CommonJS, because only `require` finds the packages in the cache through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  js.configs.recommended,
  { rules: { eqeqeq: "error", "no-var": "error", "prefer-const": "error" } },
  { files: ["**/*.js"], languageOptions: { sourceType: "script", globals: globals.browser } },
  { files: ["**/*.mjs", "**/*.cjs"], languageOptions: { globals: globals.node } },
  // Browser tests pass functions to the page, which runs them.
  { files: ["**/tests/**/*.mjs"], languageOptions: { globals: { document: "readonly", innerWidth: "readonly" } } },
];
