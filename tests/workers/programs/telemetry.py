"""Writes the spans and the error reports of the worker in Python into files."""

import json
from pathlib import Path
from typing import Any

import queen_jobs.opentelemetry
import queen_jobs.sentry
import sentry_sdk
from opentelemetry.sdk.trace import ReadableSpan, SpanProcessor, TracerProvider


def add(file: Path, line: object) -> None:
    with file.open("ab", buffering=0) as lines:
        lines.write(f"{json.dumps(line)}\n".encode())


def write_spans(file: Path) -> None:
    class Writer(SpanProcessor):
        def on_end(self, span: ReadableSpan) -> None:
            links = [str(link.context.trace_id) for link in span.links]
            common = {"trace": str(span.context.trace_id), "links": links, "is_error": not span.status.is_ok}
            add(file, json.loads(span.to_json()) | common)

    provider = TracerProvider()
    provider.add_span_processor(Writer())
    queen_jobs.opentelemetry.instrument(provider)


def write_reports(file: Path) -> None:
    class Writer(sentry_sdk.Transport):
        def capture_envelope(self, envelope: Any) -> None:
            if event := envelope.get_event():
                add(file, event)

    sentry_sdk.init("http://key@127.0.0.1:9/1", transport=Writer)
    queen_jobs.sentry.instrument()
