// SPDX-License-Identifier: Apache-2.0
// Sends the onDead callbacks of a queue. _worker/letters.py does the same for Python.
//
// The workers' group also reads its dead-letter topic, and chains a callback with the acknowledgement of each letter.
// This needs no code of the App, so it runs in the process that holds the leases, however busy the handlers are.
import { hostname } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { DrmqError, GatewayError } from "../base/errors.js";
import { type Address, type Call, Gateway, POLL_MS, RESPONSE_MS, backoff } from "../base/gateway.js";
import { encode } from "../base/values.js";
import type { Template } from "../jobs/client.js";
import { type Message, declineDelay } from "../jobs/job.js";
import { type Letter, callbacksFor } from "./dead.js";
import type { Received } from "./leases.js";
import type { Source } from "./worker.js";

const RUN_NAME = "drmq.on_dead"; // in the history, where the letter would otherwise count as a success of its task
const LETTERS_MAX = 16;
const QUEUE_POLL_MS = 500;

type Options = { lease: number; signal: AbortSignal; log: (text: string) => void; warn: (text: string) => void };

function taskOf({ value }: Message): string | undefined {
  try {
    const { task } = JSON.parse(value ?? "");
    return typeof task === "string" ? task : undefined;
  } catch {
    return undefined;
  }
}

export class LetterReader {
  readonly #gateway: Gateway;
  readonly #callbacks: Map<string, Template | null>;
  #topic: string | null = null;
  #isPaused = false;

  constructor(
    address: Address,
    readonly source: Source,
    readonly options: Options,
  ) {
    this.#gateway = new Gateway(address, 1);
    this.#callbacks = new Map(source.callbacks);
  }

  /** Resolves once the cluster has stored the starting point, which must be before the worker takes a job. */
  async begin(onResponse: () => void): Promise<void> {
    for (let failures = 0; !this.#topic && !this.options.signal.aborted;) {
      await this.#watch(false).then(onResponse, (error: unknown) => this.#fail(error, ++failures));
    }
  }

  async run(): Promise<void> {
    const { lease, signal } = this.options;
    const body = encode({
      lease_ms: lease,
      max_messages: LETTERS_MAX,
      wait_ms: POLL_MS,
      consumer_id: `${hostname().slice(0, 64)}:${process.pid}`,
    });
    // Every attempt needs a confirmation, and this reader sends none. An expired lease therefore uses no attempt.
    const headers = { "Drmq-Report-Pause": "1", "Drmq-Reader": "watcher", "Drmq-Confirm-From": "1" };
    for (let failures = 0; !signal.aborted;) {
      try {
        if (!this.#topic) {
          await this.#watch(true); // the topic was deleted, so any letter is new
          continue;
        }
        const call = {
          method: "POST",
          path: this.#path("receive"),
          body,
          headers,
          signal,
          timeout: POLL_MS + RESPONSE_MS,
        };
        const listed = new Map<string, Letter>();
        const { messages, paused } = await this.#gateway.once<Received>(call);
        if (paused && !this.#isPaused) {
          this.options.log(`onDead waits, because topic ${this.#topic} is paused: ${paused}`);
        }
        this.#isPaused = !!paused;
        for (const message of messages) await this.#settle(message, listed);
        failures = 0;
      } catch (error) {
        if (error instanceof GatewayError && error.status === 404 && this.#topic) this.#topic = null;
        else await this.#fail(error, ++failures);
      }
    }
  }

  #path(route: string): string {
    return this.source.path.replace(/[^/]*$/, `${this.#topic}/${route}`);
  }

  async #watch(existing: boolean): Promise<void> {
    const { signal } = this.options;
    const call = { method: "POST", path: `${this.source.path}/dead-letters/watch`, body: encode({ existing }), signal };
    this.#topic = (await this.#gateway.once<{ topic: string | null }>(call)).topic;
    if (!this.#topic) await sleep(QUEUE_POLL_MS, undefined, { signal });
  }

  async #fail(error: unknown, failures: number): Promise<void> {
    if (this.options.signal.aborted) return;
    if (!(error instanceof GatewayError)) throw error;
    if (!error.retriable) {
      throw new GatewayError(
        `onDead in queue ${this.source.name} cannot read the dead letters: ${error.message}`,
        error.status,
        error.problem,
      );
    }
    this.options.warn(`Cannot watch for dead jobs, and will try again: ${error}`);
    await backoff(failures, this.options.signal);
  }

  /** It retries briefly, because the letters of a failed request wait until their leases end. */
  #request<T>(call: Call): Promise<T> {
    return this.#gateway.retry(call, this.options.signal.aborted ? 0 : 3000);
  }

  async #post(route: string, { lease }: Message, fields: object, headers?: Call["headers"]): Promise<void> {
    await this.#request({ method: "POST", path: this.#path(route), body: encode({ lease, ...fields }), headers }).catch(
      (error: unknown) => {
        if (!(error instanceof GatewayError && "stale" in error.problem)) throw error;
      },
    );
  }

  /** Returns the letter with its job's id, or undefined if it was retried or deleted. */
  async #find({ partition, offset }: Message, listed: Map<string, Letter>): Promise<Letter | undefined> {
    const key = `${partition}-${offset}`;
    if (!listed.has(key)) {
      const page = await this.#request<{ dead_letters: Letter[] }>({
        method: "GET",
        path: `${this.source.path}/dead-letters?cursor=${key}&limit=${LETTERS_MAX}`,
      });
      for (const letter of page.dead_letters) listed.set(`${letter.partition}-${letter.offset}`, letter);
    }
    if (!listed.has(key)) {
      // A node that lags may not list the letter yet. Unless the letter has been retried or deleted, that is an error,
      // because acknowledging it now would lose its callback.
      const path = `/consumer-groups/drmqctl-redrive/topics/${this.#topic}/partitions/${partition}/messages/${offset}`;
      const { state } = await this.#request<{ state: string }>({ method: "GET", path });
      if (!["done", "cancelled", "gone"].includes(state)) throw new DrmqError("The letter is not listed yet");
    }
    return listed.get(key);
  }

  async #acknowledge(message: Message, callback?: Template): Promise<void> {
    await this.#post("ack", message, {
      runs: [[RUN_NAME, null, null, null]],
      follow_ups: callback && [{ jobs: [callback] }],
    });
  }

  /** Tries ever smaller callbacks until one is accepted, because only the gateway knows its size limit. */
  async #sendCallback(message: Message, template: Template, letter: Letter, task: string): Promise<void> {
    let rejection;
    for (const callback of callbacksFor(template, this.source.name, letter, task, String(this.#topic))) {
      try {
        return await this.#acknowledge(message, callback);
      } catch (error) {
        if (!(error instanceof GatewayError && [400, 413].includes(error.status))) throw error;
        rejection = error;
      }
    }
    throw rejection;
  }

  async #settle(message: Message, listed: Map<string, Letter>): Promise<void> {
    const task = taskOf(message);
    const template = task ? this.#callbacks.get(task) : null;
    try {
      const letter = template === null ? undefined : await this.#find(message, listed);
      if (letter && !template) throw new DrmqError(`This worker has no task ${JSON.stringify(task)}`);
      await (letter && template && task
        ? this.#sendCallback(message, template, letter, task)
        : this.#acknowledge(message));
    } catch (error) {
      if (!(error instanceof DrmqError) || (error instanceof GatewayError && !error.status)) throw error;
      const delay_ms = declineDelay(message.delivery);
      const reason = Buffer.from(error.message).toString("utf8", 0, 1020);
      this.options.log(
        `Cannot send onDead for letter ${message.partition}:${message.offset} of ${this.#topic}, ` +
          `which is due again in ${delay_ms / 1000} s: ${reason}`,
      );
      await this.#post("nack", message, { reason, delay_ms }, { "Drmq-Decline": "1", "Drmq-No-Breaker": "1" });
    }
  }
}
