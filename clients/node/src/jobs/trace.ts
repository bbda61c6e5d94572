// SPDX-License-Identifier: Apache-2.0
// OpenTelemetry spans for senders and workers.
//
// Every 1.x version of @opentelemetry/api publishes the application's tracer and propagator in one global object. They
// are read from there, so that this package imports nothing, and does no work unless tracing has been set up.
import { Snooze } from "../base/errors.js";

/** The headers of a job, by name. */
export type Headers = Record<string, string>;

type Span = {
  recordException(error: unknown): void;
  setStatus(status: { code: number; message: string }): void;
  end(): void;
};
type Context = {
  getValue(key: symbol): unknown;
  setValue(key: symbol, value: unknown): Context;
  deleteValue(key: symbol): Context;
};

interface Api {
  trace?: {
    getTracer(name: string): { startSpan(name: string, options: object, context: Context): Span };
    getDelegate?(): { forceFlush?(): Promise<void> };
  };
  context?: { active(): Context; with<T>(context: Context, body: () => T): T };
  propagation?: {
    inject(context: Context, headers: Headers, setter: typeof ACCESS): void;
    extract(context: Context, headers: Headers, getter: typeof ACCESS): Context;
  };
}

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const PRODUCER = 3;
const CONSUMER = 4;
const STATUS_ERROR = 2;
const ACCESS = {
  keys: Object.keys,
  get: (headers: Headers, name: string) => headers[name],
  set: (headers: Headers, name: string, value: string) => void (headers[name] = value),
};

const api = (): Api => (globalThis as { [API]?: Api })[API] ?? {};

function contextOf(values = new Map<symbol, unknown>()): Context {
  const setValue = (key: symbol, value?: unknown) => contextOf(new Map(values).set(key, value));
  return { getValue: (key) => values.get(key), setValue, deleteValue: setValue };
}

/** Returns the headers that continue the current trace. */
export function traceHeaders(): Headers {
  const { context, propagation } = api();
  const headers = {};
  if (context) propagation?.inject(context.active(), headers, ACCESS);
  return headers;
}

/**
 * Runs `body` in a span. That of a sender is a child of the current span, and that of a job is a child of its sender's.
 */
export function traced<T>(
  name: string,
  queue: string,
  job: { id: string; headers: Headers } | undefined,
  body: () => Promise<T>,
): Promise<T> {
  const { trace, context, propagation } = api();
  if (!trace || !context) return body();
  const parent = job ? (propagation?.extract(contextOf(), job.headers, ACCESS) ?? contextOf()) : context.active();
  const attributes = {
    "messaging.system": "drmq",
    "messaging.destination.name": queue,
    "messaging.message.id": job?.id,
  };
  const span = trace
    .getTracer("drmq")
    .startSpan(`${job ? "process" : "send"} ${name}`, { kind: job ? CONSUMER : PRODUCER, attributes }, parent);
  const fail = (error: unknown) => {
    if (error instanceof Snooze) throw error;
    span.recordException(error);
    span.setStatus({ code: STATUS_ERROR, message: error instanceof Error ? error.message : "" });
    throw error;
  };
  return context
    .with(parent.setValue(SPAN, span), body)
    .catch(fail)
    .finally(() => span.end());
}

/** Exports the remaining spans, before the process exits. */
export async function flushSpans(): Promise<void> {
  await api().trace?.getDelegate?.().forceFlush?.();
}
