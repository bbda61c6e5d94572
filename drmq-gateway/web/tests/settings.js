// SPDX-License-Identifier: Apache-2.0
// Sets and removes each topic setting that the gateway lists.
import assert from "node:assert/strict";
import { button, fitsPhone, region, scenario, shell, shows } from "./browser.js";

const { properties } = JSON.parse(await shell("drmq-gateway --openapi")).components.schemas.TopicSettings;
const settings = Object.entries(properties).filter(([, p]) => p.title);
const EXAMPLES = { ms: ["2h", 7_200_000], bytes: ["2M", 2 << 20] };
assert.ok(settings.length >= 11);

await scenario("topics", async (page) => {
  const dialog = page.getByRole("dialog");

  for (const [field, { title, enum: choices, "x-setting": { unit, compacted, second } }] of settings) {
    await shell(`drmqctl topics create ${field} --cleanup ${compacted ? "compact" : "delete"}`);
    await page.goto(`${process.env.url}/#/topics/${field}/settings`);
    await page.getByRole("heading", { name: field, exact: true }).waitFor();
    const fact = region(page, "Settings").locator(`dt:text-is("${title}") + dd`);
    const steps = choices ? [[choices[1], choices[1]]] : [EXAMPLES[unit] ?? ["2", 2], ...(second ? [["forever", null]] : []), ["", null]];

    for (const [text, expected] of steps) {
      const before = await fact.innerText();
      await button(page, "Edit").click();
      await dialog.locator(`[name=${field}]`)[choices ? "selectOption" : "fill"](text);
      if (text === "forever") await fitsPhone(page, "settings-dialog");
      await dialog.getByLabel("to confirm").fill(field);
      await button(dialog, "Save").click();
      await shows(fact, text === "" ? /Not set/ : new RegExp(`^(?!${before}$)`));
      assert.equal((await (await fetch(`${process.env.url}/topics/${field}/usage`)).json())[field], expected);
    }
  }
});
