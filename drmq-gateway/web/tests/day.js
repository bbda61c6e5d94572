// SPDX-License-Identifier: Apache-2.0
// The Jobs area after the day of tests/lib/day.py: long task names, an outage, and workers.
import assert from "node:assert/strict";
import { background, button, entry, fitsPhone, go, link, region, scenario, shell, shows } from "./browser.js";
import { post, queue } from "./worker.js";

await scenario("jobs/tasks", async (page) => {
  const [main, dialog] = [page.getByRole("main"), page.getByRole("dialog")];
  const counted = async (error) => Number(await shell(`drmqctl dlq errors workers tasks --error ${error} --json | jq -s "map(.count) | add"`));

  function endIsVisible(name) {
    const [text, box, cell] = [name.firstChild, name, name.closest("td")].map((element) => element.getBoundingClientRect());
    return text.left < box.left && text.right <= Math.min(box.right + 1, cell.right);
  }
  for (const tab of ["Tasks", "History"]) {
    await link(page, tab).click();
    assert.ok(await region(page, tab).locator(".task-cell .task-name").first().evaluate(endIsVisible), tab);
    await fitsPhone(page, `day-${tab}`);
  }

  await link(page, "Tasks").click();
  await page.getByLabel("Filter").fill("RENDER_PDF");
  await shows(region(page, "Tasks"), /^(?!.*send_confirmation).*render_pdf_document/s);

  const [refused, unavailable, lost] = [await counted("smtplib"), await counted("HTTPError"), await counted("ConnectionError")];
  await link(page, "Failures").click();
  await shows(main, /SMTPRecipientsRefused.*mail\/backend.py/s);
  assert.equal(await region(page, "Failures").getByRole("listitem").count(), 3);
  await fitsPhone(page, "day-failures");
  await button(page.getByRole("listitem").filter({ hasText: "smtplib" }), `Delete all ${refused}`).click();
  await dialog.getByLabel("to confirm").fill(String(refused));
  await button(dialog, `Delete all ${refused}`).click();
  await shows(main, new RegExp(`${refused} jobs deleted`));
  await page.getByLabel("Text in the error").fill("503 server");
  await button(page, "Retry all that match").click();
  await button(dialog, `Retry all ${unavailable}`).click();
  await shows(main, /queued again.*No dead jobs match/s);
  assert.equal(await counted("Traceback"), lost);
  await post(`${queue("tasks")}/pause`, {});
  await shows(main, /Paused: tasks/);
  await post(`${queue("tasks")}/resume`, {});

  await post(`${queue("tasks")}/receive`, { consumer_id: "web-1:77", max_messages: 3, lease_ms: 600_000, wait_ms: 20_000 });
  await shell("drmqctl topics create quiet");
  background("drmq-recv quiet -g shell --exec true");
  background(`while curl -sf $url/${queue("quiet")}/receive -d '{"consumer_id":"web-2:78","wait_ms":20000}'; do :; done`);
  await go(page, "jobs/workers");
  await shows(entry(page, "web-1:77"), /\d running\s+machine web-1 · process 77.*storefront\S+\s+tasks · default-\w+ · attempt 1/s);
  await shows(main, /idle\s+machine .* group shell/);
  await fitsPhone(page, "day-workers");
  await shows(entry(page, "web-2:78"), /idle/);
  await entry(page, "web-1:77").getByRole("link").first().click();
  await shows(main.locator(".page-header"), /running/);
});
