"""The relay and the configuration are taken from the guide as they stand."""

import json
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

SERVER = os.environ["MILLRACE_SERVER"]
GUIDE = (Path(__file__).resolve().parents[3] / "broker/docs/guides/connect.md").read_text()


def block(mark):
    (text,) = re.findall(rf"(?ms)^```{mark}\n(.*?)^```", GUIDE)
    return text.replace("http://127.0.0.1:7440", SERVER)


def api(method, path, body=None):
    data = None if body is None else json.dumps(body).encode()
    headers = {"content-type": "application/json"}
    request = urllib.request.Request(f"{SERVER}/v1/{path}", data, headers, method=method)
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def create(topic, config):
    api("PUT", f"topics/{topic}", config)
    api("PUT", f"queues/{topic}", {"visibility_seconds": 3600})
    api("PUT", f"topics/{topic}/subscriptions/all", {"to": {"queue": topic}})


def ready(queue):
    return api("GET", f"queues/{queue}")["counters"]["ready"]


def received(queue):
    events = []
    while messages := api("POST", f"queues/{queue}/receive", {"max": 1000})["messages"]:
        events += [message["event"] for message in messages]
    return events


def eventually(look):
    """Only a hang takes two minutes."""
    end = time.monotonic() + 120
    while not look():
        assert time.monotonic() < end
        time.sleep(0.005)


@pytest.fixture
def database(monkeypatch):
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    user = "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory() as folder:
        if user:
            shutil.chown(folder, user)

        def run(program, *words):
            command = [programs / program, "-D", f"{folder}/data", *words]
            subprocess.run(command, user=user, cwd=folder, check=True, stdout=subprocess.DEVNULL)

        run("initdb", "-U", "shop", "-A", "trust", "-E", "UTF8", "--no-sync")
        run("pg_ctl", "start", "-l", "log", "-o", f"-k {folder} -c listen_addresses= -c fsync=off")
        for name, value in {"PGHOST": folder, "PGUSER": "shop", "PGDATABASE": "postgres"}.items():
            monkeypatch.setenv(name, value)
        try:
            with psycopg.connect(autocommit=True) as connection:
                connection.execute(block("sql"))
                yield connection
        finally:
            run("pg_ctl", "stop", "-m", "immediate")


def insert(key, numbers):
    """Commits a row for each number, and rolls one back beside it."""
    row = "INSERT INTO outbox (type, key, data) VALUES ('counted', %s, %s)"
    with psycopg.connect() as connection:
        for number in numbers:
            connection.execute(row, [key, json.dumps({"number": number})])
            connection.commit()
            connection.execute(row, [key, '{"number": -1}'])
            connection.rollback()


def test_each_row_is_stored_once_and_in_order_while_the_relay_is_killed(database):
    create("outbox", {"deduplication_seconds": 604800})
    keys, rounds, rows = "abc", 12, 200
    relay = [sys.executable, "-c", block("python")]

    def waiting():
        return database.execute("SELECT count(*) FROM outbox").fetchone()[0]

    for turn in range(rounds):
        before = ready("outbox")
        with subprocess.Popen(relay) as running, ThreadPoolExecutor() as writers:
            # The first relay can publish but not delete, so that rows are certainly sent twice.
            with database.transaction():
                numbers = range(turn * rows, (turn + 1) * rows)
                writing = [writers.submit(insert, key, numbers) for key in keys]
                if turn == 0:
                    [one.result() for one in writing]
                    database.execute("LOCK outbox IN SHARE MODE")
                try:
                    eventually(lambda before=before: ready("outbox") > before)
                    time.sleep(random.uniform(0, 0.1))
                finally:
                    running.kill()
            [one.result() for one in writing]
    with subprocess.Popen(relay) as one, subprocess.Popen(relay) as other:
        try:
            eventually(lambda: waiting() == 0)
        finally:
            one.kill()
            other.kill()
    numbers = {key: [] for key in keys}
    for event in received("outbox"):
        numbers[event["partitionkey"]].append(event["data"]["number"])
    assert numbers == {key: list(range(rounds * rows)) for key in keys}


@contextmanager
def syslog_ng(folder, texts):
    lines = (f"<11>Jan  1 00:00:00 web shop: {text}\n" for text in texts)
    (folder / "in.log").write_text("".join(lines))
    source = f'source {{ file("{folder}/in.log" log-iw-size(1000) log-fetch-limit(500)); }};'
    route = f"log {{ {source} destination(millrace); flags(flow-control); }};"
    (folder / "conf").write_text(f"@version: 3.38\n{block('conf')}{route}\n")
    files = [f"--{name}={folder}/{name}" for name in ("persist-file", "pidfile", "control")]
    command = ["syslog-ng", "--foreground", "--no-caps", f"--cfgfile={folder}/conf", *files]
    with subprocess.Popen(command) as shipper:
        try:
            yield shipper
        finally:
            shipper.terminate()


def test_syslog_ng_ships_each_line_once_into_a_small_queue(tmp_path):
    create("applog", {})
    api("PUT", "queues/applog", {"max_entries": 100})
    # SYSLOG_LINES=100000 takes a few minutes.
    count = int(os.environ.get("SYSLOG_LINES", "2500"))
    texts = [f'line {number} says "ä"' for number in range(count)]

    events = []
    with syslog_ng(tmp_path, texts) as shipper:
        while len(events) < count:
            eventually(lambda: ready("applog") > 0 or shipper.poll() is not None)
            assert shipper.poll() is None
            time.sleep(0.05)
            messages = api("POST", "queues/applog/receive", {"max": 100})["messages"]
            api("POST", "queues/applog/ack", {"receipts": [one["receipt"] for one in messages]})
            events += [message["event"] for message in messages]

    assert [event["data"]["text"] for event in events] == texts
    assert {(event["type"], event["data"]["level"]) for event in events} == {("syslog.line", "err")}
    assert api("GET", "topics/applog?usage=true")["counters"]["published"] == count
