"""Celery with the broker in place of SQS: tasks are sent, worked on by a worker, and each is done once.

Run by tests/compat/aws/run as a program; the worker is Celery's own."""

import os
import pathlib
import subprocess
import sys
import time

from celery import Celery

DONE = pathlib.Path(os.environ["DONE"])
HOST = os.environ["MILLRACE_SERVER"].removeprefix("http://")

app = Celery("celery_tasks", broker=f"sqs://any:any@{HOST}")
app.conf.broker_transport_options = {"region": "us-east-1", "is_secure": False, "wait_time_seconds": 1}
app.conf.broker_connection_retry_on_startup = True
app.conf.worker_enable_remote_control = False


@app.task
def note(number):
    (DONE / f"{number}-{time.time_ns()}").touch()


if __name__ == "__main__":
    for number in range(20):
        note.delay(number)
    command = ["-m", "celery", "-A", "celery_tasks", "worker", "-P", "solo", "--without-gossip"]
    worker = subprocess.Popen([sys.executable, *command, "-l", "warning"])
    until = time.monotonic() + 60
    while len(list(DONE.iterdir())) < 20 and time.monotonic() < until:
        time.sleep(0.2)
    worker.terminate()
    worker.wait()
    done = sorted(int(file.name.split("-")[0]) for file in DONE.iterdir())
    assert done == list(range(20)), done
    print("20 tasks, each done once")
