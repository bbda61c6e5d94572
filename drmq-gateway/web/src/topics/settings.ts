// SPDX-License-Identifier: Apache-2.0
// The topic settings, which the gateway lists in its OpenAPI document.
import { request, type Settings } from "../api";

export interface Setting {
  field: keyof Settings;
  title: string;
  description: string;
  enum?: (string | null)[];
  unit?: "ms" | "bytes";
  /** The flag that stands for forever. */
  second?: keyof Settings;
}

export const CLEANUPS: Record<string, string> = {
  delete: "Delete by age and size",
  compact: "Keep the newest message of each key",
  acked: "Delete when all groups have finished",
};

export async function listSettings(signal: AbortSignal) {
  type Properties = Record<string, { "x-setting"?: object }>;
  const { components } = await request<{ components: { schemas: { TopicSettings: { properties: Properties } } } }>("GET", "openapi.json", { signal });
  return Object.entries(components.schemas.TopicSettings.properties).flatMap(([field, p]) => (p["x-setting"] ? ({ field, ...p, ...p["x-setting"] } as Setting) : []));
}

/** Returns a number, a choice, "forever", or null if the setting is not set. */
export function valueOf(s: Setting, all: Settings) {
  const value = all[s.field] as number | string | null;
  return (s.second && all[s.second]) || (s.unit === "ms" && Number(value) > Number.MAX_SAFE_INTEGER) ? "forever" : value;
}
