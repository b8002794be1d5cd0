"""What only the Python library has. `tests/clients/run python` runs this against a broker."""

import asyncio
import contextvars
import gc
import json
import os
import signal
import socket
import subprocess
import sys
import textwrap
import threading
import time
import unittest
import uuid
from pathlib import Path

import millrace

PATIENCE = 120


class WithQueue:
    def setUp(self):
        self.client = millrace.Client()
        self.addCleanup(self.client.close)
        self.queue = self.client.queue(f"python-{uuid.uuid4()}")
        self.path = f"/v1/queues/{self.queue.name}"
        self.client.request("PUT", self.path, {}).result()

    def stored(self):
        page = self.client.request("GET", f"{self.path}/messages", query={"limit": 1000})
        return page.result()["items"]

    def data(self):
        return [it["event"]["data"] for it in self.stored()]

    def silent_url(self):
        """A server that accepts connections and never answers."""
        server = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(server.close)
        return f"http://127.0.0.1:{server.getsockname()[1]}"

    def start(self, program, first=""):
        """Runs a program that has `client` and `queue`."""
        head = first + "import millrace, os, sys, time\nclient = millrace.Client()\n"
        head += f"queue = client.queue({self.queue.name!r})\n"
        # With a host name, since resolving it needs a thread, which Python refuses at exit.
        server = os.environ["MILLRACE_SERVER"].replace("127.0.0.1", "localhost")
        process = subprocess.Popen(
            [sys.executable, "-c", head + textwrap.dedent(program)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=os.environ | {"MILLRACE_SERVER": server},
            text=True,
        )
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process


class Asyncio(WithQueue, unittest.IsolatedAsyncioTestCase):
    async def test_handlers_run_on_the_callers_loop_with_its_context(self):
        variable, seen = contextvars.ContextVar("variable"), []
        variable.set("mine")

        async def handle(message):
            await asyncio.sleep(0)
            seen.append((message.data, asyncio.get_running_loop(), variable.get()))
            worker.stop()

        for handler in (handle, lambda message: handle(message)):
            await self.queue.send("one")
            worker = self.queue.work(handler)
            await asyncio.wait_for(worker.arun(), PATIENCE)
        self.assertEqual(seen, [("one", asyncio.get_running_loop(), "mine")] * 2)
        self.assertEqual(self.stored(), [])

    async def test_a_full_buffer_does_not_block_the_loop(self):
        async with millrace.Client(buffer_bytes=1) as client:
            queue = client.queue(self.queue.name)
            await asyncio.gather(*(queue.send(n, key="k") for n in range(50)))
        self.assertEqual(self.data(), list(range(50)))

    async def test_a_loop_that_never_awaits_cannot_fill_the_memory(self):
        program = f"""
            import asyncio
            async def main():
                queue = millrace.Client({self.silent_url()!r}, timeout=600).queue("q")
                try:
                    for _ in range(400):
                        queue.send("x" * (1 << 20))
                except millrace.BufferFull:
                    os._exit(7)
                os._exit(1)
            asyncio.run(main())"""
        self.assertEqual(await asyncio.to_thread(self.start(program).wait, PATIENCE), 7)

    async def test_a_cancelled_wait_does_not_withdraw_its_event(self):
        futures = [self.queue.send(n, key="k") for n in range(3)]
        self.assertFalse(futures[1].cancel())
        asyncio.ensure_future(futures[1]).cancel()
        await self.client.aflush()
        self.assertEqual([it.result(0).sequence for it in futures], [1, 2, 3])

    async def test_cancelling_a_receive_closes_its_connection(self):
        arrived = asyncio.Queue()
        server = await asyncio.start_server(lambda *it: arrived.put_nowait(it), "127.0.0.1", 0)
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        async with server, millrace.Client(url, timeout=3000, request_timeout=1000) as client:
            receive = asyncio.ensure_future(client.queue("q").receive(wait=30))
            reader, writer = await arrived.get()
            await reader.readuntil(b"}")
            receive.cancel()
            self.assertEqual(await asyncio.wait_for(reader.read(), PATIENCE), b"")
            writer.close()

    async def test_cancelling_the_worker_cancels_handlers_and_releases_their_messages(self):
        started, ended = asyncio.Event(), []

        async def handle(message):
            started.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.append(message.cancelled.is_set())

        await self.queue.send("one")
        task = asyncio.create_task(self.queue.work(handle).arun())
        await asyncio.wait_for(started.wait(), PATIENCE)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.assertEqual(ended, [True])
        self.assertEqual([it.receive_count for it in await self.queue.receive()], [1])

    @unittest.skipIf(sys.version_info < (3, 11), "tasks do not count their cancellations")
    async def test_a_cancelled_handler_releases_but_a_cancelled_child_is_a_failure(self):
        counts = []

        async def handle(message):
            counts.append(message.receive_count)
            if len(counts) == 3:
                return worker.stop()
            child = asyncio.create_task(asyncio.Event().wait())
            victim = asyncio.current_task() if len(counts) == 1 else child
            asyncio.get_running_loop().call_soon(victim.cancel)
            await child

        await self.queue.send("one")
        worker = self.queue.work(handle)
        await asyncio.wait_for(worker.arun(), PATIENCE)
        self.assertEqual(counts, [1, 1, 2])

    async def test_a_handler_that_blocks_the_loop_keeps_its_lease(self):
        async def handle(message):
            time.sleep(13)  # noqa: ASYNC251 - the subject of the test
            worker.stop()

        await self.queue.send("one")
        worker = self.queue.work(handle, lease=12)
        await asyncio.wait_for(worker.arun(), PATIENCE)
        self.assertEqual(self.stored(), [])

    async def test_base_exceptions_of_handlers_are_nacks(self):
        errors = [SystemExit(1), asyncio.CancelledError(), BaseException("\ud800")]

        def handle(message):
            if message.receive_count <= len(errors):
                raise errors[message.receive_count - 1]
            counts.append(message.receive_count)
            worker.stop()

        async def handle_async(message):
            handle(message)

        counts = []
        for handler in (handle, handle_async):
            await self.queue.send("one")
            worker = self.queue.work(handler)
            with self.assertNoLogs("asyncio"):
                await asyncio.wait_for(worker.arun(), PATIENCE)
        self.assertEqual(counts, [4, 4])


class Threads(WithQueue, unittest.TestCase):
    def test_the_end_of_asyncio_run_releases_the_running_messages(self):
        async def handle(message):
            started.append(message)
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                if message.data == "raises":
                    raise

        async def main():
            worker = asyncio.create_task(self.queue.work(handle, concurrency=2).arun())
            while len(started) < 2 and not worker.done():
                await asyncio.sleep(0.01)

        for data in ("raises", "returns"):
            self.queue.send(data).result()
        for _ in range(10):
            started = []
            asyncio.run(main())
            self.assertEqual([it.receive_count for it in started], [1, 1])
        self.assertEqual(len(self.stored()), 2)

    def test_a_callback_can_publish_into_a_full_buffer_but_neither_wait_nor_exit(self):
        gate, refused = threading.Event(), []

        def then(_):
            futures = [queue.send(n) for n in (2, 3)]
            try:
                futures[0].result()
            except RuntimeError as error:
                refused.append(error)
            sys.exit(1)

        def token():
            gate.wait()
            return "any"

        with self.assertLogs("concurrent.futures"):  # noqa: SIM117 - close before the check
            with millrace.Client(buffer_bytes=1, token=token) as client:
                queue = client.queue(self.queue.name)
                queue.send(1).add_done_callback(then)
                gate.set()
        self.assertEqual((self.data(), len(refused)), ([1, 2, 3], 1))

    def test_threads_share_a_client_and_keep_their_order(self):
        def produce(key):
            for n in range(100):
                queue.send([key, n], key=key)

        with millrace.Client(buffer_bytes=100_000) as client:
            queue = client.queue(self.queue.name)
            threads = [threading.Thread(target=produce, args=(key,)) for key in "abcd"]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        data = self.data()
        for key in "abcd":
            self.assertEqual([n for k, n in data if k == key], list(range(100)))

    def test_a_call_that_waits_for_room_blocks_no_other_queue_and_fails_with_its_key(self):
        other, second = f"{self.queue.name}-other", []
        self.client.request("PUT", f"/v1/queues/{other}", {}).result()
        self.client.request("PUT", self.path, {"max_entries": 1}).result()
        self.queue.send("filler").result()
        with millrace.Client(buffer_bytes=10_000, timeout=PATIENCE) as client:
            queue = client.queue(self.queue.name)
            first = queue.send("x" * 7000, key="k")
            thread = threading.Thread(target=lambda: second.append(queue.send(2, key="k")))
            thread.start()
            while thread.is_alive() and not client._sessions.current().producer.waiters:
                time.sleep(0.01)
            client.queue(other).send(1).result()
            self.client.request("PUT", self.path, {"max_message_bytes": 2048}).result()
            thread.join()
        self.assertRaises(millrace.TooLarge, first.result)
        self.assertRaises(millrace.EarlierEventFailed, second[0].result)

    def test_a_closed_or_forgotten_client_ends_its_thread(self):
        for end in (millrace.Client.close, lambda _: None):
            before, client = set(threading.enumerate()), millrace.Client()
            client.queue(self.queue.name).send(1).result()
            threads = set(threading.enumerate()) - before
            self.assertTrue(threads)
            end(client)
            del client
            gc.collect()
            for thread in threads:
                thread.join(PATIENCE)
                self.assertFalse(thread.is_alive())
        self.client.close()
        self.assertRaises(millrace.Closed, self.queue.send, 1)

    def test_json_that_was_sent_as_bytes_is_parsed(self):
        for data in (b'{"total":40}', b"{"):
            self.queue.send(data, content_type="application/json").result()
        self.assertEqual([it.data for it in self.queue.receive(2).result()], [{"total": 40}, b"{"])

    def test_calls_wait_for_room_in_turn(self):
        gate, large = threading.Event(), "x" * 20_000
        token = os.environ.get("MILLRACE_TOKEN", "none")
        with millrace.Client(buffer_bytes=10_000, token=lambda: gate.wait() and token) as client:
            queue, waiters = (
                client.queue(self.queue.name),
                client._sessions.current().producer.waiters,
            )
            queue.send("first")
            threads = [threading.Thread(target=queue.send, args=[it]) for it in (large, "small")]
            for count, thread in enumerate(threads, 1):
                thread.start()
                while thread.is_alive() and sum(map(len, waiters.copy().values())) < count:
                    time.sleep(0.01)
            gate.set()
            for thread in threads:
                thread.join()
        self.assertEqual(self.data(), ["first", large, "small"])

    def test_a_handler_cannot_close_its_client(self):
        def blocking(_):
            worker.stop()
            self.assertRaises(RuntimeError, self.client.close)

        async def awaiting(_):
            worker.stop()
            with self.assertRaises(RuntimeError):
                await self.client.aclose()

        for handler in (blocking, awaiting):
            self.queue.send("one").result()
            worker = self.queue.work(handler, lease=600)
            worker.run()
            self.assertEqual(self.stored(), [])

    def test_bad_arguments_fail_at_once(self):
        self.assertRaises(TypeError, self.queue.send, object())
        self.assertRaises(TypeError, self.queue.send, 1, priority=3)
        self.assertRaises(ValueError, self.queue.send, float("nan"))
        self.assertRaises(ValueError, self.queue.send, "\ud800")
        self.assertRaises(ValueError, self.queue.send, 1, extensions={"data": "other"})
        self.assertRaises(ValueError, self.queue.work, print, concurrency=0)
        self.assertRaises(ValueError, millrace.Retry, seconds=-1)
        self.assertRaises(ValueError, self.client.request, "GET", "v1/queues")

    def test_a_generator_is_refused_or_nacked(self):
        def plain(message):
            yield

        async def asynchronous(message):
            yield

        def handle(message):
            counts.append(message.receive_count)
            worker.stop()
            return generator(message)

        async def handle_async(message):
            return handle(message)

        counts = []
        self.queue.send("one").result()
        for generator in (plain, asynchronous):
            self.assertRaises(TypeError, self.queue.work, generator)
            for handler in (handle, handle_async, lambda it: handle_async(it)):
                worker = self.queue.work(handler, grace=PATIENCE)
                worker.run()
                self.assertEqual(self.data(), ["one"])
        self.assertEqual(counts, [1, 2, 3, 4, 5, 6])

    def test_a_number_that_python_cannot_parse_does_not_fail_the_receive(self):
        self.client.request("POST", f"{self.path}/messages", b"9" * 5000).result()
        self.assertEqual([str(it.data) for it in self.queue.receive().result()], ["9" * 5000])

    def test_the_error_of_a_token_function_is_not_quoted(self):
        def token():
            raise KeyError("s3cret")

        client = millrace.Client(token=token, timeout=1)
        with client, self.assertRaises(millrace.AuthError) as caught:
            client.request("GET", self.path).result()
        self.assertNotIn("s3cret", str(caught.exception))

    def test_a_stop_collects_a_response_that_is_on_its_way(self):
        """The worker half-closes its long poll, so this needs no `attempt`."""
        self.queue.send("one").result()
        leased = self.client.request("POST", f"{self.path}/receive", {}).result()
        server, handled = socket.create_server(("127.0.0.1", 0)), []
        self.addCleanup(server.close)
        urls = [f"http://127.0.0.1:{server.getsockname()[1]}"]
        with millrace.Client(urls, timeout=600, request_timeout=200) as client:
            worker = client.queue("q").work(handled.append, lease=1200)
            threading.Thread(target=worker.run, daemon=True).start()
            server.settimeout(PATIENCE)
            for answer in (leased, {"released": 1, "failed": []}):
                connection, request = server.accept()[0], b""
                with connection:
                    while not request.endswith(b"}"):
                        request += connection.recv(4096)
                    if answer is leased:
                        worker.stop()
                        self.assertEqual(connection.recv(1), b"")
                    head = "HTTP/1.0 200 OK\r\ncontent-type: application/json\r\n\r\n"
                    connection.sendall((head + json.dumps(answer)).encode())
        self.assertIn(b"/release ", request)
        self.assertIn(leased["messages"][0]["receipt"].encode(), request)
        self.assertEqual(handled, [])


class Processes(WithQueue, unittest.TestCase):
    def test_an_exit_without_flush_sends_the_buffer(self):
        self.assertEqual(self.start("for n in range(3): queue.send(n)").wait(PATIENCE), 0)
        self.assertEqual(self.data(), [0, 1, 2])

    def test_an_exit_hook_that_runs_after_the_drain_can_send(self):
        hook = "import atexit\natexit.register(lambda: queue.send('goodbye'))\n"
        self.assertEqual(self.start("queue.send('hello')", hook).wait(PATIENCE), 0)
        self.assertEqual(self.data(), ["hello", "goodbye"])

    def test_a_child_has_its_own_connections_and_does_not_repeat_the_buffer(self):
        program = """
            queue.send("before").result()
            queue.send("buffered")
            if child := os.fork():
                assert os.waitpid(child, 0)[1] == 0
            queue.send("parent" if child else "child").result()"""
        self.assertEqual(self.start(program).wait(PATIENCE), 0)
        self.assertEqual(sorted(self.data()), ["before", "buffered", "child", "parent"])

    def test_a_child_of_a_handler_can_be_terminated(self):
        program = f"""
            import multiprocessing
            def handle(message):
                child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[600])
                child.start()
                child.terminate()
                child.join({PATIENCE / 2})
                child.kill()
                child.join()
                print(child.exitcode)
                worker.stop()
            worker = queue.work(handle)
            worker.run()"""
        self.queue.send("one").result()
        self.assertEqual(self.start(program).stdout.readline(), f"{-signal.SIGTERM}\n")

    def test_signals_let_running_handlers_finish(self):
        program = """
            def handle(message):
                os.kill(os.getpid(), message.data)
                time.sleep(0.5)
            queue.work(handle, grace=600).run()"""
        for number in (signal.SIGINT, signal.SIGTERM):
            self.queue.send(int(number)).result()
            self.assertEqual(self.start(program).wait(PATIENCE), 0)
            self.assertEqual(self.stored(), [])

    def test_handlers_that_ignore_their_cancellation_do_not_block_the_exit(self):
        program = """
            import asyncio
            def blocking(message):
                worker.stop(0)
                time.sleep(3600)
            async def stubborn(message):
                worker.stop(0)
                while True:
                    try:
                        await asyncio.sleep(3600)
                    except asyncio.CancelledError:
                        pass
            sys.stderr = None
            worker = queue.work(%s)
            worker.run()"""
        self.queue.send("one").result()
        for handler in ("blocking", "stubborn"):
            self.assertEqual(self.start(program % handler).wait(PATIENCE), 0)
        self.assertEqual([it.receive_count for it in self.queue.receive().result()], [1])

    def test_the_package_is_installed_with_its_types(self):
        self.assertIn("site-packages", millrace.__file__)
        self.assertTrue(Path(millrace.__file__).with_name("py.typed").is_file())
