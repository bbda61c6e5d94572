// SPDX-License-Identifier: Apache-2.0
// The work that journeys.js looks back on. It runs while the node's clock is set back.
import { job, send, times, work } from "./worker.js";

await send("reports", times(5, (i) => job("shop.export", i)));
await work("reports", 5, { ms: 900 });
await send("reports", [{ ...job("shop.export", "everything"), dedup_id: "export-all" }]);
await work("reports", 1, { ms: 720_000, results: [{ value: '{"rows":"<b>9</b>"}', keep_ms: 86_400_000 }] });
await send("reports", times(120, (i) => job("shop.index", i)));
await work("reports", 120, { ms: 8000 });

await send("billing", [{ ...job("shop.charge", 4711, "<i>EUR</i>"), dedup_id: "invoice-4711" }]);
await work("billing", 1, { reason: "TimeoutError: the bank did not respond", delay_ms: 0 });
await work("billing", 1, { reason: "CardError: <b>expired</b>\n  at charge (/opt/shop/shop.py:12)", reject: true });

await send("mail", times(302, (i) => ({ ...job("shop.welcome", i), dedup_id: `user-${i}` })));
for (const host of [1, 2, 13]) await work("mail", 100, { reason: `ConnectionRefusedError: smtp${host}.example.org`, reject: true });
await work("mail", 2, { reason: "ValueError: no address", reject: true });
await send("mail", [job("shop.remind", 1)]);
await work("mail", 1, { reason: "ConnectionRefusedError: smtp1.example.org", reject: true });
