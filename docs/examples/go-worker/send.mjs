// SPDX-License-Identifier: Apache-2.0
import { App } from "drmq";

const countWords = new App("documents").declare("count_words", { keepResult: "1h" });
const job = await countWords.send({ text: "that is the question" });

console.log(await job.result({ timeout: "60s" }));
