// SPDX-License-Identifier: Apache-2.0
// esbuild bundles the style sheets that main.tsx imports.
declare module "*.css";
