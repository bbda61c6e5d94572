// SPDX-License-Identifier: Apache-2.0
import js from "@eslint/js";
import typescript from "typescript-eslint";

export default typescript.config(js.configs.recommended, typescript.configs.strict, {
  rules: { eqeqeq: "error", curly: ["error", "multi-line"] },
});
