"""What handlers start, return and raise, and the ends of child processes."""

import asyncio
import builtins
import collections
import itertools
import multiprocessing
import multiprocessing.pool
import os
import pickle
import sqlite3
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest
from concurrent.futures import BrokenExecutor, ProcessPoolExecutor, ThreadPoolExecutor
from concurrent.futures import TimeoutError as FutureTimeout
from contextlib import closing
from pathlib import Path

import millrace
from millrace import Counts
from test_python import PATIENCE, WithQueue

ACKED, NACKED = Counts(acks=1), Counts(nacks=1)
SPAWN = multiprocessing.get_context("spawn")


class Handlers(WithQueue, unittest.TestCase):
    def setUp(self):
        super().setUp()
        self.client.request("PUT", self.path, {"retry_seconds": [3600]}).result()
        self.missing = self.client.topic("missing")
        self.errors = []

    def handle_one(self, handler):
        self.queue.send("one").result()
        worker = self.queue.work(
            handler, until_empty=True, on_error=lambda error, _: self.errors.append(error)
        )
        worker.run()
        return worker.counts

    def test_only_a_look_at_a_failed_call_excuses_it(self):
        async def ignores(_):
            self.missing.publish(1)

        async def only_waits(_):
            await asyncio.to_thread(self.missing.publish, 1)
            await self.client.aflush()

        async def starts_a_task(_):
            asyncio.ensure_future(self.missing.publish(1))
            await asyncio.sleep(0)

        async def leaves_a_task(message):
            asyncio.create_task(ignores(message))

        async def publishes():
            await self.missing.publish(1)

        async def leaves_a_nested_task(_):
            asyncio.create_task(asyncio.wait_for(publishes(), PATIENCE))

        async def acks_before_its_task_starts(message):
            asyncio.create_task(publishes())
            await self.queue.ack(message)

        async def acks_while_its_task_waits(message):
            asyncio.ensure_future(self.missing.publish(1))
            await asyncio.sleep(0)
            await self.queue.ack(message)

        async def leaves_a_gathering(_):
            asyncio.gather(self.missing.publish(1))

        async def catches(_):
            await asyncio.gather(self.missing.publish(1), return_exceptions=True)

        def ignores_a_request(_):
            self.client.request("DELETE", "/v1/queues/missing")

        def uses_another_client(_):
            other.topic("missing").publish(1)

        def adds_a_callback(_):
            self.missing.publish(1).add_done_callback(repr)

        with millrace.Client() as other:
            for handler in (
                ignores,
                only_waits,
                starts_a_task,
                leaves_a_task,
                leaves_a_nested_task,
                acks_before_its_task_starts,
                acks_while_its_task_waits,
                leaves_a_gathering,
                ignores_a_request,
                uses_another_client,
            ):
                self.assertEqual(self.handle_one(handler), NACKED, handler)
                self.assertIsInstance(self.errors.pop(), millrace.NotFound)
        for handler in (catches, adds_a_callback):
            self.assertEqual(self.handle_one(handler), ACKED, handler)

    def test_a_wait_that_timed_out_counts_as_a_look(self):
        name = f"{self.queue.name}-full"
        self.client.request("PUT", f"/v1/queues/{name}", {"max_entries": 1}).result()
        self.client.queue(name).send("first").result()
        other = millrace.Client(timeout=10 * PATIENCE)
        self.addCleanup(other.close, 0)
        sends = []

        def send():
            sends.append(other.queue(name).send(1))
            return sends[-1]

        def takes_the_result(_):
            self.assertRaises(FutureTimeout, send().result, 0.1)

        async def awaits(_):
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(send(), 0.1)

        async def acks_itself(message):
            await awaits(message)
            await self.queue.ack(message)

        for handler in (takes_the_result, awaits, acks_itself):
            self.assertEqual(self.handle_one(handler), ACKED, handler)
        self.assertEqual([send.done() for send in sends], [False] * 3)

    def test_a_verdict_from_another_thread_stands(self):
        def handle(message):
            with ThreadPoolExecutor() as pool:
                pool.submit(self.queue.nack, message.receipt)

        self.assertEqual(self.handle_one(handle), NACKED)
        self.assertEqual([message["state"] for message in self.stored()], ["delayed"])

    def test_a_returned_thread_is_awaited(self):
        steps = []

        def handle(_):
            thread = threading.Thread(target=lambda: steps.append(time.sleep(1)))
            thread.start()
            return collections.deque([thread])

        self.assertEqual((self.handle_one(handle), len(steps)), (ACKED, 1))

    def test_a_returned_process_or_pool_result_decides(self):
        def process(code):
            child = SPAWN.Process(target=os._exit, args=[code])
            child.start()
            return child

        def popen(code):
            return subprocess.Popen([sys.executable, "-c", f"raise SystemExit({code})"])

        def child_on_loop(code):
            return asyncio.create_subprocess_exec("sh", "-c", f"sleep 1; exit {code}")

        def pool_result(code):
            return pool.apply_async(divmod, (1, 1 - code))

        with multiprocessing.pool.ThreadPool(1) as pool:
            for start in (process, popen, child_on_loop, pool_result):
                for code, expected in ((0, ACKED), (1, NACKED)):
                    counts = self.handle_one(lambda _, start=start, code=code: start(code))
                    self.assertEqual(counts, expected, start)

    def test_returned_work_that_cannot_be_awaited_is_an_error(self):
        with multiprocessing.pool.ThreadPool(1) as pool:
            for work in (
                itertools.starmap(print, [()]),
                zip(map(print, "a"), "b", strict=True),
                pool.imap(abs, [1]),
                threading.Thread(),
                SPAWN.Process(),
            ):
                self.assertEqual(self.handle_one(lambda _, work=work: work), NACKED, work)
                self.assertIsInstance(self.errors.pop(), TypeError)

    def test_a_returned_cursor_is_no_work(self):
        with closing(sqlite3.connect(":memory:", check_same_thread=False)) as database:
            self.assertEqual(self.handle_one(lambda _: database.execute("select 1")), ACKED)

    @unittest.skipIf(sys.version_info < (3, 11), "needs exception groups")
    def test_a_group_is_a_verdict_only_if_all_its_errors_are(self):
        reject = millrace.Reject("no")
        for errors, expected, reported in (
            ([builtins.ExceptionGroup("inner", [reject])], Counts(rejects=1), 0),
            ([reject, millrace.Retry()], NACKED, 0),
            ([reject, KeyError("total")], NACKED, 1),
        ):

            def handle(_, errors=errors):
                raise builtins.ExceptionGroup("tasks", errors)

            self.assertEqual((self.handle_one(handle), len(self.errors)), (expected, reported))

    def test_a_broken_pool_ends_the_worker_and_costs_no_attempt(self):
        self.queue.send("one").result()
        with ProcessPoolExecutor(1, SPAWN) as pool:
            # The first worker sees the child die, and the second finds the pool broken.
            for handler in (
                lambda _: pool.submit(os._exit, 1),
                lambda _: pool.submit(abs, 1).result(),
            ):
                self.assertRaises(BrokenExecutor, self.queue.work(handler).run)
        self.assertEqual(self.queue.receive().result()[0].receive_count, 1)

    def test_a_pool_for_one_message_fails_only_that(self):
        def handle(_):
            with ProcessPoolExecutor(1, SPAWN) as pool:
                pool.submit(os._exit, 1).result()

        self.assertEqual(self.handle_one(handle), NACKED)

    def test_the_hook_gets_each_unsettled_message_of_a_failed_batch(self):
        failed = []

        async def handle(messages):
            self.queue.reject(messages.pop(1))
            raise KeyError("total")

        for name in "abc":
            self.queue.send(name)
        self.client.flush()
        self.queue.work_batch(
            handle,
            narrow=False,
            until_empty=True,
            on_error=lambda _, message: failed.append(message.data),
        ).run()
        self.assertEqual(failed, ["a", "c"])

    def test_cancelled_is_true_only_when_it_is_set(self):
        message = millrace.Message.of(1)
        self.assertFalse(message.cancelled or pickle.loads(pickle.dumps(message)).cancelled)
        message.cancelled.set()
        self.assertTrue(message.cancelled and pickle.loads(pickle.dumps(message)).cancelled)

    def test_a_number_as_the_reason_of_a_retry_gets_one_warning(self):
        with self.assertLogs("millrace") as logs:
            retries = [millrace.Retry(60), millrace.Retry(503)]
        self.assertEqual(["seconds=" in line for line in logs.output], [True])
        self.assertEqual((retries[0].reason, retries[0].seconds), ("60", None))

    def test_a_key_can_be_a_long_integer(self):
        self.queue.send(1, key=3_000_000_000).result()
        self.assertEqual(self.queue.receive().result()[0].key, "3000000000")


class Children(WithQueue, unittest.TestCase):
    def test_a_fork_without_pythons_hooks_gets_its_own_session(self):
        program = """
            import ctypes
            queue.send("before").result()
            # CPython itself deadlocks after such a fork if another thread was waiting for the GIL.
            time.sleep(2)
            if child := ctypes.PyDLL(None).fork():
                assert os.waitpid(child, 0)[1] == 0
            else:
                queue.send("child").result(100)
                os._exit(0)"""
        self.assertEqual(self.start(program).wait(PATIENCE), 0)
        self.assertEqual(self.data(), ["before", "child"])

    def test_a_child_ends_although_its_blocked_main_thread_missed_the_signal(self):
        program = f"""
            import multiprocessing, signal, sys, threading, time, millrace

            def signal_this_thread():
                time.sleep(0.5)
                signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

            def send_and_block(lock):
                millrace.Client().queue({self.queue.name!r}).send(1)
                threading.Thread(target=signal_this_thread).start()
                lock.acquire()

            context = multiprocessing.get_context("fork")
            child = context.Process(target=send_and_block, args=[context.Semaphore(0)], daemon=True)
            child.start()
            child.join()
            sys.exit(child.exitcode != -signal.SIGTERM)"""
        command = [sys.executable, "-c", textwrap.dedent(program)]
        subprocess.run(command, check=True, timeout=PATIENCE)
        self.assertEqual(len(self.stored()), 1)

    def test_children_of_multiprocessing_send_their_buffers(self):
        program = f"""
            import multiprocessing, sys, time, millrace
            from concurrent.futures import ProcessPoolExecutor
            # A slow token keeps the events in the buffer until the child is told to end.
            client = millrace.Client(token=lambda: time.sleep(0.5))
            client.request("GET", "/v1/me").result()

            def load(_=None):
                for number in range(50):
                    client.queue({self.queue.name!r}).send(number)

            if __name__ == "__main__":
                context = multiprocessing.get_context(sys.argv[1])
                child = context.Process(target=load)
                child.start()
                child.join()
                with context.Pool(2) as pool:
                    pool.map(load, range(2))
                with ProcessPoolExecutor(1, context) as executor:
                    executor.submit(load)"""
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder, "load.py")
            path.write_text(textwrap.dedent(program))
            for count, method in enumerate(("fork", "forkserver", "spawn"), 1):
                subprocess.run([sys.executable, path, method], check=True, timeout=PATIENCE)
                self.assertEqual(len(self.stored()), 200 * count, method)
