"""Writes the README's recipes into a folder, and runs them: check.py README FOLDER."""

import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

PATIENCE, ORDERS = 120, 12
JSON = {"content-type": "application/json"}
RECIPE = re.compile(r"^```python\n# (\S+\.py)\n(.*?)^```$", re.DOTALL | re.MULTILINE)


def call(method: str, url: str, body: bytes | None = None, **headers: str) -> int:
    try:
        with build_opener(ProxyHandler({})).open(
            Request(url, body, headers, method=method), timeout=PATIENCE
        ) as response:
            return int(response.status)
    except HTTPError as error:
        return error.code


def eventually(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.1)


@contextmanager
def running(command: str, *descriptors: int) -> Iterator[None]:
    """Runs a module with its output in `output`. SIGTERM must end it in good order."""
    with open("output", "w") as output:
        arguments = [sys.executable, "-m", *command.split()]
        process = subprocess.Popen(arguments, stdout=output, pass_fds=descriptors)
    try:
        yield
    finally:
        process.terminate()
        try:
            code = process.wait(PATIENCE)
        finally:
            process.kill()
    # uvicorn raises the signal again after its shutdown.
    assert code == 0 or (code == -signal.SIGTERM and "uvicorn" in command), (command, code)


@contextmanager
def serving(command: str) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        descriptor = listener.fileno()
        with running(command.format(descriptor), descriptor):
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"


def mailed() -> int:
    with closing(sqlite3.connect("db", timeout=PATIENCE)) as database:
        return int(database.execute("select count(*) from shop_order where mailed").fetchone()[0])


def django() -> None:
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    subprocess.check_call([sys.executable, "-m", "django", "migrate", "--run-syncdb", "-v0"])
    Path("wsgi.py").write_text(
        "from django.core.wsgi import get_wsgi_application\n"
        "application = get_wsgi_application()\n"
        "import shop.urls\n"
    )
    # Django's connections belong to greenlets only if gevent has patched before its import.
    Path("early.py").write_text("from gevent import monkey\nmonkey.patch_all()\n")
    modes = ("-k sync", "-k gevent", "-k gevent --preload -c early.py")
    for mode in modes:
        command = f"gunicorn {mode} --log-level warning --no-control-socket -b fd://{{}} wsgi"
        with serving(command) as url, ThreadPoolExecutor(4) as pool:
            posts = [pool.submit(call, "POST", f"{url}/orders", b"total=40") for _ in range(ORDERS)]
            assert [it.result() for it in posts] == [200] * ORDERS, mode
    with running("django mail"):
        eventually("all mails", lambda: mailed() == len(modes) * ORDERS)


def fastapi() -> None:
    order = json.dumps({"total": "1234567890123456.99", "placed": "2027-01-01T12:00:00Z"}).encode()
    with serving("uvicorn --log-level warning --fd {} app:app") as url:
        eventually("a healthy worker", lambda: call("GET", f"{url}/health") == 200)
        assert call("POST", f"{url}/orders", order, **JSON) == 200
        eventually("the bill", lambda: "billed 1234567890123456.99" in Path("output").read_text())


def uwsgi() -> None:
    """uWSGI forks in C, after the application has used its client."""
    Path("used.py").write_text(
        "from wsgi import application\n"
        "from shop.events import client\n"
        "client.request('GET', '/v1/me').result()\n"
    )
    Path("launch.py").write_text("import pyuwsgi\npyuwsgi.run()\n")
    options = "--master --processes 2 --enable-threads --die-on-term --disable-logging"
    before = mailed()
    with serving(f"launch {options} --module used --http-socket fd://{{}}") as url:
        for _ in range(ORDERS):
            assert call("POST", f"{url}/orders", b"total=40") == 200
    with running("django mail"):
        eventually("all mails", lambda: mailed() == before + ORDERS)


def send(queue: str, data: object) -> None:
    url = f"{os.environ['MILLRACE_SERVER']}/v1/queues/{queue}/messages"
    assert call("POST", url, json.dumps(data).encode(), **JSON) == 200


def is_empty(queue: str) -> bool:
    url = f"{os.environ['MILLRACE_SERVER']}/v1/queues/{queue}/messages"
    with build_opener(ProxyHandler({})).open(url, timeout=PATIENCE) as response:
        return not json.load(response)["items"]


def batches() -> None:
    for sale in ({"total": 40}, {}, {"total": 2}):
        send("sales", sale)
    with running("load"):
        eventually("all sales", lambda: is_empty("sales"))
    with closing(sqlite3.connect("sales.db")) as database:
        assert database.execute("select sum(total) from sales").fetchone() == (42,)


def process_pool() -> None:
    """A signal to the whole group ends it in good order, and a killed child with an error."""
    for is_killed in (False, True):
        command = [sys.executable, "resize.py"]
        with subprocess.Popen(command, stderr=subprocess.PIPE, start_new_session=True) as worker:
            try:
                send("images", "a.png")
                eventually("the image", lambda: is_empty("images"))
                if is_killed:
                    os.kill(pool_child(worker.pid), signal.SIGKILL)
                    send("images", "b.png")
                else:
                    os.killpg(worker.pid, signal.SIGTERM)
                log = worker.communicate(timeout=PATIENCE)[1].decode()
            finally:
                worker.kill()
        assert (worker.returncode, "BrokenProcessPool" in log) == (int(is_killed), is_killed), log
    assert not is_empty("images")


def pool_child(parent: int) -> int:
    for listing in Path(f"/proc/{parent}/task").glob("*/children"):
        for child in listing.read_text().split():
            if "spawn_main" in Path(f"/proc/{child}/cmdline").read_text():
                return int(child)
    raise AssertionError("the pool has no child")


def unit_tests() -> None:
    subprocess.check_call([sys.executable, "-m", "pytest", "-q", "test_app.py"])


readme = Path(sys.argv[1]).read_text()
os.chdir(sys.argv[2])
for name, code in RECIPE.findall(readme):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(code)
for queue in ("mail", "invoices", "sales", "images"):
    assert call("PUT", f"{os.environ['MILLRACE_SERVER']}/v1/queues/{queue}", b"{}", **JSON) < 300
for check in (django, uwsgi, fastapi, batches, process_pool, unit_tests):
    check()
    print(f"{check.__name__}: passed", flush=True)
