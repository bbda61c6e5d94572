// SPDX-License-Identifier: Apache-2.0
// A CommonJS application with OpenTelemetry. As a program it sends a job. Its spans go to the file "spans".
import { appendFileSync } from "node:fs";
import { SpanKind, SpanStatusCode, trace } from "@opentelemetry/api";
import { BatchSpanProcessor, NodeTracerProvider, type SpanExporter } from "@opentelemetry/sdk-trace-node";
import { App, Snooze, currentJob } from "drmq";

const exporter: SpanExporter = {
  export(spans, done) {
    for (const span of spans) {
      const { traceId, spanId } = span.spanContext();
      const fields = { name: span.name, kind: SpanKind[span.kind], status: SpanStatusCode[span.status.code] };
      appendFileSync(
        "spans",
        `${JSON.stringify({ ...fields, trace: traceId, id: spanId, parent: span.parentSpanContext?.spanId })}\n`,
      );
    }
    done({ code: 0 });
  },
  async shutdown() {},
};
const provider = new NodeTracerProvider({
  spanProcessors: [new BatchSpanProcessor(exporter, { scheduledDelayMillis: 600_000 })],
});
provider.register();
const tracer = trace.getTracer("shop");

export const app = new App("tasks");
const second = app.task("second", { queue: "traced", attempts: 1 }, () => Promise.reject(new Error("second failed")));
const first = app.task("first", { queue: "traced" }, () => {
  if (currentJob().snoozes === 0) throw new Snooze(0);
  tracer.startSpan("query").end();
  second.chain();
});

if (require.main === module) {
  void tracer.startActiveSpan("request", (span) => first.send().then(() => span.end())).then(() => provider.shutdown());
}
