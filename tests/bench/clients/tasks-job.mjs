// SPDX-License-Identifier: Apache-2.0
//
// The empty job of tasks.mjs, which is also BullMQ's sandboxed processor.
export default async function empty() {}
