// SPDX-License-Identifier: Apache-2.0
import type { Schedule } from "../admin-api";
import { headersOf } from "../topics/content";

export const hasFailed = ({ last_state }: Schedule) => ["dead", "declined", "expired"].includes(last_state ?? "");

/** Returns the name of the app whose code declares the schedule. */
export const appOf = (schedule: Schedule) => new Map(headersOf(schedule)).get("x-drmq-app");
