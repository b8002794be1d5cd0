"""The spans of producers and handlers."""

import asyncio
import unittest

import millrace
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from test_python import WithQueue


class Tracing(WithQueue, unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.exporter, provider = InMemorySpanExporter(), TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(cls.exporter))
        trace.set_tracer_provider(provider)

    def test_the_handler_runs_in_a_child_of_the_producer_span(self):
        current = []

        def handle(message):
            current.append(trace.get_current_span().get_span_context().span_id)
            worker.stop()

        with trace.get_tracer("test").start_as_current_span("outer"):
            self.queue.send("one").result()
        worker = self.queue.work(handle)
        worker.run()
        spans = {it.kind.name: it for it in self.exporter.get_finished_spans()}
        self.assertEqual(spans["PRODUCER"].parent.span_id, spans["INTERNAL"].context.span_id)
        self.assertEqual(spans["CONSUMER"].parent.span_id, spans["PRODUCER"].context.span_id)
        self.assertEqual(current, [spans["CONSUMER"].context.span_id])

    def test_the_span_lasts_until_a_returned_awaitable_ends(self):
        async def handle(message):
            await asyncio.sleep(0.05)
            trace.get_current_span().add_event("late")
            worker.stop()
            raise millrace.Reject("no")

        self.exporter.clear()
        self.queue.send("one").result()
        worker = self.queue.work(lambda message: handle(message))
        worker.run()
        (span,) = [it for it in self.exporter.get_finished_spans() if it.kind.name == "CONSUMER"]
        self.assertEqual([it.name for it in span.events], ["late", "exception"])
        self.assertEqual(span.status.status_code.name, "ERROR")

    def test_a_retry_is_no_error(self):
        def handle(message):
            raise millrace.Retry(seconds=3600)

        self.exporter.clear()
        self.queue.send("one").result()
        self.queue.work(handle, until_empty=True).run()
        (span,) = [it for it in self.exporter.get_finished_spans() if it.kind.name == "CONSUMER"]
        self.assertEqual(span.status.status_code.name, "UNSET")

    def test_the_span_of_a_batch_links_to_its_messages(self):
        self.exporter.clear()
        for name in "ab":
            self.queue.send(name).result()
        self.queue.work_batch(len, until_empty=True).run()

        spans = self.exporter.get_finished_spans()
        (batch,) = [span for span in spans if span.kind.name == "CONSUMER"]
        sends = {span.context.span_id for span in spans if span.kind.name == "PRODUCER"}
        self.assertEqual({link.context.span_id for link in batch.links}, sends)
        self.assertEqual(batch.attributes["messaging.batch.message_count"], 2)
