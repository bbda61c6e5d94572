// SPDX-License-Identifier: Apache-2.0
// Usage: drmq-gateway --openapi | node openapi-types.js >src/openapi.d.ts
// Only the type checker reads the result, so the dashboard builds without it.
import { json } from "node:stream/consumers";

const openapi = await json(process.stdin);
const nameOf = (reference) => reference.$ref.split("/").at(-1);
const union = (types) => `(${types.join(" | ")})`;

function objectType({ properties, required = [], additionalProperties: others }) {
  if (!properties) return `Record<string, ${typeOf(others)}>`;
  const fields = Object.entries(properties).map(([name, field]) => `${JSON.stringify(name)}${required.includes(name) ? "" : "?"}: ${typeOf(field)}`);
  return `{ ${fields.join("; ")} }`;
}

function typeOf(schema = {}) {
  if (schema.$ref) return `Schemas["${nameOf(schema)}"]`;
  if (schema.enum || "const" in Object(schema)) return union((schema.enum ?? [schema.const]).map((value) => JSON.stringify(value)));

  const named = (type) => (type === "object" ? objectType(schema) : type === "array" ? `${typeOf(schema.items)}[]` : type === "integer" ? "number" : type);
  const types = [schema.type ?? (schema.properties ? "object" : [])].flat();
  const alternatives = (schema.oneOf ?? schema["x-oneOf"] ?? schema.anyOf ?? []).map(typeOf);
  const parts = [...[types.map(named), alternatives].filter((list) => list.length > 0).map(union), ...(schema.allOf ?? []).map(typeOf)];
  return parts.length > 1 ? `(${parts.join(" & ")})` : (parts[0] ?? "unknown");
}

function print(name, schemas) {
  const lines = schemas.filter(([, schema]) => schema).map(([key, schema]) => `  ${JSON.stringify(key)}: ${typeOf(schema)};\n`);
  console.log(`export interface ${name} {\n${lines.join("")}}`);
}

const operations = Object.values(openapi.paths).flatMap(Object.values).filter((operation) => operation.operationId);
const bodyOf = (message, kind) => (message?.$ref ? openapi.components[kind][nameOf(message)] : message)?.content?.["application/json"]?.schema;

print("Schemas", Object.entries(openapi.components.schemas));
print("Requests", operations.map((o) => [o.operationId, bodyOf(o.requestBody, "requestBodies")]));
print("Responses", operations.map((o) => [o.operationId, bodyOf(o.responses[200] ?? o.responses[201], "responses")]));
