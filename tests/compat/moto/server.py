"""moto's server on port 5000, corrected for concurrent clients.

moto looks up the locked message groups only when a long poll begins, so unlike SQS, it gives one
group to two waiting receivers. Its queues also have no lock against concurrent changes.
"""

import threading
import time

from moto.server import main
from moto.sqs.models import SQSBackend

LOCK = threading.RLock()


def locked(method):
    def call(*arguments, **named):
        with LOCK:
            return method(*arguments, **named)

    return call


short_poll = locked(SQSBackend.receive_message)


def long_poll(backend, queue, count, wait_seconds, *rest):
    deadline = time.monotonic() + wait_seconds
    while True:
        messages = short_poll(backend, queue, count, 0, *rest)
        if messages or time.monotonic() >= deadline:
            return messages
        time.sleep(0.1)


SQSBackend.receive_message = long_poll
for name in ["send_message", "delete_message", "change_message_visibility", "get_queue_attributes"]:
    setattr(SQSBackend, name, locked(getattr(SQSBackend, name)))
main(["--host", "127.0.0.1", "--port", "5000"])
