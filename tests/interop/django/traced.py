# SPDX-License-Identifier: Apache-2.0
"""Sends a task that starts a chain and a batch. Each process appends its spans to the file "spans"."""

import drmq
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

provider = TracerProvider()
exporter = ConsoleSpanExporter(out=open("spans", "a"), formatter=lambda span: span.to_json(None) + "\n")
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("shop")
app = drmq.App("tasks")


@app.task(name="first", keep_result="1h")
async def first() -> object:
    with tracer.start_as_current_span("query"):
        second.chain_batch([0], on_failure=last)
    return baggage.get_baggage("tenant")


@app.task(name="second", attempts=1)
def second(n: int) -> float:
    return 1 / n


@app.task(name="last")
def last(batch: drmq.Batch[float]) -> None:
    pass


if __name__ == "__main__":
    context.attach(baggage.set_baggage("tenant", "acme"))
    with tracer.start_as_current_span("request"):
        print(first.send().result(120))
