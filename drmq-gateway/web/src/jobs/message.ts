// SPDX-License-Identifier: Apache-2.0
import { getMessages, type Message } from "../api";
import { deadLetterTopic } from "../permissions";
import { headersOf } from "../topics/content";
import { DEAD_HEADER } from "../topics/failure";
import { findJob, type Queue } from "./api";

const REQUESTS_MAX = 20;

async function readMessage(topic: string, job: string, signal: AbortSignal) {
  const [partition, offset] = job.split(":").map(Number);
  const { messages } = await getMessages(topic, { order: "oldest", partition, offset, limit: 1 }, signal);
  return messages.find((message) => message.offset === offset);
}

async function readDeadLetter({ topic, group }: Queue, job: string, signal: AbortSignal) {
  const [partition, offset] = job.split(":");
  let cursor: string | undefined;

  for (let i = 0; i < REQUESTS_MAX; i++) {
    const page = await getMessages(deadLetterTopic(group, topic), { order: "newest", header: `${DEAD_HEADER}offset`, header_value: offset, limit: 1, cursor }, signal);
    const letter = page.messages.find((message) => new Map(headersOf(message)).get(`${DEAD_HEADER}partition`) === partition);
    if (letter || !page.next_cursor) return letter;
    cursor = page.next_cursor;
  }
  throw new Error("The job's dead letter is not among those that were searched.");
}

/** Reads the whole message of the job at a position, or else its dead letter, which outlives it. Returns null if both are gone. */
export async function loadMessage(query: Queue & { job: string }, signal: AbortSignal): Promise<Message | null> {
  const message = await readMessage(query.topic, query.job, signal);
  if (message || !query.group) return message ?? null;

  // The copy that a retry has made cannot be browsed, but the dead letter that it was made from can.
  const { state, retries, job, first_job } = await findJob(query, signal);
  if (state !== "dead" && retries === 0) return null;
  return (await readDeadLetter(query, state === "dead" ? job : first_job, signal)) ?? null;
}
