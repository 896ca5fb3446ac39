// The rules for all TypeScript and JavaScript of the repository. Paths are relative to its root.

import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import typescript from "typescript-eslint";

export default defineConfig(
  { ignores: ["**/build/"] },
  js.configs.recommended,
  typescript.configs.strict,
  { linterOptions: { reportUnusedDisableDirectives: "error" }, rules: { eqeqeq: "error" } },
  {
    files: ["guest-sdk/typescript/src/**"],
    extends: [typescript.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { project: "tsconfig.json", tsconfigRootDir: import.meta.dirname } },
    // Calls of the host block. Their functions are `async` so that an error is a rejection, as callers expect.
    rules: { "@typescript-eslint/require-await": "off" },
  },
);
