"""Greenlets, signal handlers, executors, cancellations and fake clocks."""

import asyncio
import concurrent.futures
import logging
import os
import signal
import socket
import threading
import unittest

import freezegun
import millrace
from test_python import PATIENCE, WithQueue

PATCHES = {
    "gevent": "from gevent import monkey; monkey.patch_all()\n",
    "eventlet": "import warnings; warnings.simplefilter('ignore')\n"
    "import eventlet; eventlet.monkey_patch()\n",
}


class Greenlets(WithQueue, unittest.TestCase):
    def test_no_greenlet_sees_the_librarys_loops(self):
        program = """
            import asyncio, threading
            def check(*_):
                time.sleep(0.01)
                assert asyncio._get_running_loop() is None
            def send(n):
                queue.send(n).result()
                check()
            def handle(message):
                check()
                seen.append(message.data)
            threads, seen = [threading.Thread(target=send, args=[n]) for n in range(8)], []
            for thread in threads: thread.start()
            for thread in threads: thread.join()
            queue.send(8).add_done_callback(lambda _: time.sleep(0.2))
            for _ in range(10): check()
            client.flush()
            queue.work(handle, concurrency=4, until_empty=True).run()
            assert sorted(seen) == list(range(9)), seen
            queue.send("at exit")"""
        for name, patch in PATCHES.items():
            # With `--preload`, gunicorn patches after the application has made its client.
            for first, body in ((patch, program), ("", f"\n            exec({patch!r}){program}")):
                with self.subTest(name=name, is_preloaded=not first):
                    self.assertEqual(self.start(body, first).wait(PATIENCE), 0)
                    (last,) = self.queue.receive(10).result()
                    self.queue.ack(last).result()
                    self.assertEqual(last.data, "at exit")

    def test_a_child_does_not_continue_the_parents_greenlet(self):
        program = """
            queue.send("before").result()
            queue.send("buffered")
            if child := os.fork():
                assert os.waitpid(child, 0)[1] == 0
            queue.send("parent" if child else "child").result()"""
        self.assertEqual(self.start(program, PATCHES["gevent"]).wait(PATIENCE), 0)
        self.assertEqual(sorted(self.data()), ["before", "buffered", "child", "parent"])

    def test_an_interrupt_in_the_io_greenlet_reaches_the_program(self):
        program = """
            def interrupt(_):
                raise KeyboardInterrupt
            try:
                queue.send(1).add_done_callback(interrupt)
                time.sleep(3600)
            except KeyboardInterrupt:
                os._exit(7)"""
        self.assertEqual(self.start(program, PATCHES["gevent"]).wait(PATIENCE), 7)


class Signals(WithQueue, unittest.TestCase):
    def test_a_handler_can_publish_and_flush_or_raise_at_every_line_of_a_call(self):
        """A trace function interrupts the main thread as a signal handler does."""
        program = """
            import concurrent.futures, itertools
            def flush():
                queue.send("inner")
                assert client.flush(600).pending == 0
            def interrupt():
                raise KeyboardInterrupt
            queue.send("first").result()
            for action in (flush, interrupt):
                for target in itertools.count():
                    lines = itertools.count()
                    def trace(frame, event, _):
                        name = frame.f_code.co_filename
                        if not any(it in name for it in ("_producer", "_future", "futures/")):
                            return None
                        if event == "line" and next(lines) == target:
                            action()
                        return trace
                    sys.settrace(trace)
                    try:
                        future = queue.send("outer")
                        concurrent.futures.wait([future], 0)
                        future.result()
                    except KeyboardInterrupt:
                        pass
                    sys.settrace(None)
                    if next(lines) <= target:
                        break
                assert target > 20, target
            assert client.close(600) == millrace.Report(0, 0, ())"""
        self.assertEqual(self.start(program).wait(PATIENCE), 0)

    def test_an_interrupted_close_is_not_repeated_at_the_exit(self):
        program = f"""
            import logging, signal
            signal.signal(signal.SIGINT, signal.default_int_handler)
            logging.basicConfig(stream=sys.stdout)
            client = millrace.Client({self.silent_url()!r}, timeout=9000, request_timeout=3000)
            client.queue("q").send(1)
            try:
                client.close()
            except KeyboardInterrupt:
                sys.exit(7)"""
        process = self.start(program)
        self.assertIn("waiting for 1 buffered events", process.stdout.readline())
        process.send_signal(signal.SIGINT)
        self.assertEqual(process.wait(PATIENCE), 7)

    def test_one_signal_lets_the_handlers_of_all_workers_finish(self):
        program = """
            import threading
            both = threading.Barrier(2)
            def handle(message):
                if both.wait() == 0:
                    os.kill(os.getpid(), 15)
                time.sleep(0.3)
            def slowly(message):
                handle(message)
                time.sleep(1)
            one, other = queue.work(handle, grace=600), queue.work(slowly, grace=600)
            %s"""
        natural = "threading.Thread(target=other.run, daemon=True).start(); one.run()"
        for start in ("millrace.run(one, other)", natural):
            for data in (1, 2):
                self.queue.send(data).result()
            self.assertEqual(self.start(program % start).wait(PATIENCE), 0)
            self.assertEqual(self.stored(), [])


class Workers(WithQueue, unittest.TestCase):
    def test_the_failure_of_one_worker_stops_the_others(self):
        workers = [it.work(print) for it in (self.queue, self.client.queue("absent"))]
        with self.assertLogs("millrace", logging.ERROR):
            self.assertRaises(millrace.NotFound, millrace.run, *workers)
        self.assertEqual([it.running for it in workers], [False, False])

    def test_a_returned_future_decides_the_verdict(self):
        def job(message):
            if message.data == "bad":
                raise millrace.Retry(seconds=3600)

        async def submit(message):
            return pool.submit(job, message)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            handlers = (
                lambda it: pool.submit(job, it),
                lambda it: [pool.submit(job, it)],
                lambda it: {pool.submit(job, it): 1},
                lambda it: {"a": [pool.submit(job, it)]}.values(),
                submit,
            )
            for count, handler in enumerate(handlers, 1):
                for data in ("good", "bad"):
                    self.queue.send(data).result()
                self.queue.work(handler, until_empty=True).run()
                self.assertEqual(self.data(), ["bad"] * count)

    def test_the_error_of_a_hook_is_logged_and_changes_no_verdict(self):
        def handle(message):
            worker.stop()
            raise KeyError("from the handler")

        def hook(error, message):
            raise millrace.Reject("from the hook")

        self.queue.send("one").result()
        worker = self.queue.work(handle, on_error=hook)
        with self.assertLogs("millrace", logging.WARNING) as logs:
            worker.run()
        self.assertIn("from the hook", logs.output[0])
        self.assertEqual(self.data(), ["one"])

    def test_a_frozen_clock_does_not_stop_timeouts(self):
        closed = socket.socket()
        self.addCleanup(closed.close)
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}"
        with freezegun.freeze_time("2020-01-01"):
            client = millrace.Client(url, timeout=1)
            self.addCleanup(client.close, 0)
            self.assertRaises(millrace.Unavailable, client.queue("q").send(1).result, PATIENCE)


class Cancellations(WithQueue, unittest.IsolatedAsyncioTestCase):
    async def test_asyncio_wait_takes_futures(self):
        done, _ = await asyncio.wait([self.queue.send(n) for n in range(3)], timeout=PATIENCE)
        self.assertEqual(sorted(it.result().sequence for it in done), [1, 2, 3])

    async def expect_again(self):
        (message,) = await self.queue.receive(wait=20) or await self.queue.receive(wait=20)
        self.assertEqual((message.data, message.receive_count), ("one", 1))

    async def test_a_cancelled_receive_releases_the_response_on_its_way(self):
        asked, gate = threading.Event(), threading.Event()

        def token():
            asked.set()
            gate.wait()
            return os.environ.get("MILLRACE_TOKEN", "none")

        await self.queue.send("one")
        async with millrace.Client(token=token) as client:
            receive = client.queue(self.queue.name).receive(wait=20, lease=3600)
            await asyncio.to_thread(asked.wait)
            self.assertTrue(receive.cancel())
            gate.set()
        await self.expect_again()

    async def test_a_result_that_comes_too_late_for_its_task_is_released(self):
        receive = self.queue.receive(wait=20, lease=3600)
        task = asyncio.ensure_future(receive)
        await asyncio.sleep(0)
        self.queue.send("one")
        # This blocks the loop, so that the task cannot take the result.
        self.assertEqual(len(receive.result(PATIENCE)), 1)
        task.cancel()
        await asyncio.wait([task])
        await self.expect_again()
