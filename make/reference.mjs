// SPDX-License-Identifier: Apache-2.0
// Prints the entries of the Node package for reference.py: each export, and each other type that a signature mentions.
// They come from the declarations that the compiler emits, which have the inferred types and omit what is marked as internal.
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, resolve } from "node:path";

const tools = resolve("build/typescript/node_modules");
const ts = createRequire(import.meta.url)(`${tools}/typescript`);
const read = (name) => JSON.parse(readFileSync(`clients/node/${name}`, "utf8"));
/** Identifies a module by the path of its output, without the extension. */
const stem = (...parts) => resolve("clients/node", ...parts).replace(/\.(d\.ts|js)$/, "");

const modules = new Map();
const { fileNames, options } = ts.parseJsonConfigFileContent(read("tsconfig.json"), ts.sys, resolve("clients/node"));
const { emitSkipped } = ts.createProgram(fileNames, { ...options, noCheck: true, emitDeclarationOnly: true, typeRoots: [`${tools}/@types`] })
  .emit(undefined, (path, text) => modules.set(stem(path), ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true).statements));
if (emitSkipped) throw new Error("The declarations of clients/node do not compile. Run: make clients");

const nameOf = (node) => (node.declarationList?.declarations[0] ?? node).name?.getText();
const bindings = (node) => (node.exportClause ?? node.importClause?.namedBindings)?.elements ?? [];
const has = (node, flags) => ts.getCombinedModifierFlags(node) & flags;
const isPublic = (node) => !has(node, ts.ModifierFlags.NonPublicAccessibilityModifier) && !nameOf(node)?.startsWith("#");
const comment = (node) => node.jsDoc?.at(-1).getText().slice(3, -2).replace(/^[ \t]*\* ?/gm, "").trim() ?? "";
const tidy = (text) => text.replace(/^(export )?(declare )?|import\(".*?"\)\.|\/\*\*.*?\*\/|;$/gs, "").replace(/\s+/g, " ").trim();

/** Returns the declarations of a name, following imports and exports. */
function find(module, name) {
  const statements = modules.get(module) ?? [];
  for (const node of statements) {
    const binding = node.moduleSpecifier && bindings(node).find((element) => nameOf(element) === name);
    if (binding) return find(stem(dirname(module), node.moduleSpecifier.text), (binding.propertyName ?? binding.name).text);
  }
  return statements.filter((node) => nameOf(node) === name);
}

function entry(level, name, nodes, texts = nodes.map((node) => node.getText())) {
  return { level, name, signature: texts.map(tidy).join("\n"), description: nodes.map(comment).filter(Boolean).join("\n\n") };
}

/** Returns the entry of a name, and those of its members. Constructors and call signatures belong to the first. */
function describe(name, nodes) {
  const [node] = nodes;
  const bodies = (ts.isTypeAliasDeclaration(node) ? (ts.isIntersectionTypeNode(node.type) ? node.type.types : [node.type]) : [node]).filter((part) => part.members?.length);
  if (!bodies.length) return [entry(3, name, nodes)];
  const members = bodies.flatMap((body) => body.members.filter(isPublic));
  const named = (member) => members.filter((other) => nameOf(other) === member);
  const head = bodies.reduce((text, body) => text.replace(node.getSourceFile().text.slice(body.members.pos, body.members.end), " ... "), node.getText());
  return [
    entry(3, name, [node, ...named(undefined)], [head, ...named(undefined).map((member) => member.getText())]),
    ...[...new Set(members.map(nameOf))].filter(Boolean).map((member) => entry(4, `${name}.${member}`, named(member))),
  ];
}

const entries = [];
const seen = new Set();
for (const [path, { default: file }] of Object.entries(read("package.json").exports)) {
  const specifier = `drmq${path.slice(1)}`;
  entries.push({ level: 2, name: specifier, signature: "", description: `The exports of \`"${specifier}"\`, followed by the other types that they use.` });
  const exported = modules.get(stem(file)).flatMap((node) => {
    if (ts.isExportDeclaration(node) && !node.exportClause?.elements) throw new Error(`${file} must export each name separately`);
    return ts.isExportDeclaration(node) ? bindings(node) : has(node, ts.ModifierFlags.Export) ? [node] : [];
  });
  const queue = exported.map(nameOf).sort().map((name) => [stem(file), name]);
  for (const [module, name] of queue) {
    const nodes = find(module, name);
    if (!nodes.length || seen.has(nodes[0])) continue;
    seen.add(nodes[0]);
    for (const described of describe(name, nodes)) {
      entries.push(described);
      for (const [word] of described.signature.matchAll(/\b[A-Z][a-z]\w+/g)) queue.push([stem(nodes[0].getSourceFile().fileName), word]);
    }
  }
}
console.log(JSON.stringify(entries));
