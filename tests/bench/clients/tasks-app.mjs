// SPDX-License-Identifier: Apache-2.0
//
// The application that tasks.mjs gives to the supervised worker.
import { App } from "drmq";
import empty from "./tasks-job.mjs";

export const app = new App();
export const task = app.task("empty", empty);
