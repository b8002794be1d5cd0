"""What one scenario has: names of its own, a broker, a proxy and drivers."""

import uuid
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from . import brokers
from .driver import Driver, Program, Reply
from .proxy import Proxy
from .waiting import eventually

SCENARIOS: list[Callable[["Scene"], None]] = []
# Long enough that no timer fires unless it is the subject of the scenario.
CALM_CLIENT = {"timeout": 240, "request_timeout": 80}
CALM_LEASE = 600


class Skipped(Exception):
    """The scenario needs something that this run does not have."""


def scenario(function: Callable[["Scene"], None]) -> Callable[["Scene"], None]:
    SCENARIOS.append(function)
    return function


def equal(actual: object, expected: object) -> None:
    assert actual == expected, f"got {str(actual)[:2000]}, expected {str(expected)[:2000]}"


class Scene:
    # These libraries take `ordered` from the queue's kind, unless it is given.
    FOLLOW_THE_KIND = frozenset({"cpp"})
    # In these, a publish returns when it has its result.
    WITHOUT_PRODUCER = frozenset({"cpp"})

    def __init__(
        self, stack: ExitStack, binary: str, language: str, installed: Path, shared: brokers.Node
    ):
        self.stack, self.binary, self.language, self.installed = stack, binary, language, installed
        self.broker, self.own_nodes = shared, []
        self.programs: list[Program] = []
        self.proxy = Proxy(stack, [shared.port])

    def start_brokers(self, count: int = 1, *flags: str, binary: str = "") -> list[brokers.Node]:
        """Replaces the shared broker. The proxy gets a URL for each node."""
        nodes = brokers.start(self.stack, binary or self.binary, count, *flags)
        self.broker, self.own_nodes = nodes[0], nodes
        self.proxy = Proxy(self.stack, [node.port for node in nodes])
        return nodes

    def pretend_nodes(self, count: int) -> None:
        """Gives the proxy several URLs for the one broker."""
        self.proxy = Proxy(self.stack, [self.broker.port] * count)

    def closed_url(self) -> str:
        return f"http://{brokers.HOST}:{brokers.reserve_port(self.stack)}"

    def driver(self, **variables: str) -> Driver:
        self.programs.append(driver := Driver(self.stack, self.installed / "driver", variables))
        return driver

    def program(self, name: str, **variables: str) -> Program:
        self.programs.append(program := Program(self.stack, self.installed / name, variables))
        return program

    def client(self, **options: Any) -> Driver:
        """A driver that is connected to the proxy."""
        driver = self.driver()
        self.connect(driver, **options).ok()
        return driver

    def connect(self, driver: Driver, **options: Any) -> Reply:
        return driver.ask("connect", **{"urls": self.proxy.urls, **CALM_CLIENT, **options})

    def work(self, driver: Driver, queue: str, **options: Any) -> Reply:
        """Starts a worker. `ordered=None` asks for the library's default."""
        if self.language in self.FOLLOW_THE_KIND:
            # The receive that learns the kind would take a rule that is meant for the next one.
            options.setdefault("ordered", False)
        return self.work_batches(driver, queue, **options)

    def work_batches(self, driver: Driver, queue: str, **options: Any) -> Reply:
        given = {name: value for name, value in options.items() if value is not None}
        return driver.ask("work", **{"queue": queue, "lease": CALM_LEASE, **given})

    def need_background_producer(self) -> None:
        if self.language in self.WITHOUT_PRODUCER:
            raise Skipped("needs a background producer")

    def need_untried_receives(self) -> None:
        schemas = self.broker.call("GET", "/openapi.json")["components"]["schemas"]
        if "untried" not in schemas["ReceiveBody"]["properties"]:
            raise Skipped("needs a broker with `untried`")

    def queue(self, name: str = "", **config: Any) -> str:
        name = name or f"q-{uuid.uuid4().hex[:12]}"
        self.broker.call("PUT", f"/v1/queues/{name}", config)
        return name

    def queue_with_dead_letters(self, kind: str, max_receives: int) -> tuple[str, str]:
        dead = self.queue(kind=kind)
        letters = {"queue": dead, "max_receives": max_receives}
        return self.queue(kind=kind, dead_letter=letters), dead

    def topic(self, *queues: str, name: str = "", **config: Any) -> str:
        name = name or f"t-{uuid.uuid4().hex[:12]}"
        self.broker.call("PUT", f"/v1/topics/{name}", config)
        for queue in queues:
            path = f"/v1/topics/{name}/subscriptions/{queue}"
            self.broker.call("PUT", path, {"to": {"queue": queue}})
        return name

    def fill(self, queue: str, *ids: str) -> None:
        """Sends events past the proxy. The key of each is the first letter of its id."""
        base = {"specversion": "1.0", "source": "/runner", "type": "test"}
        events = [{**base, "id": it, "partitionkey": it[0], "deduplicationid": it} for it in ids]
        for start in range(0, len(events), 1000):
            batch = events[start : start + 1000]
            results = self.broker.call("POST", f"/v1/queues/{queue}/messages", batch)["messages"]
            assert all("sequence" in it for it in results), results

    def take(self, queue: str, wait: int = 0) -> list[dict[str, Any]]:
        """Receives past the proxy."""
        body = {"max": 1000, "wait_seconds": wait, "visibility_seconds": CALM_LEASE}
        return self.broker.call("POST", f"/v1/queues/{queue}/receive", body)["messages"]

    def items(self, path: str) -> list[dict[str, Any]]:
        found, after = [], ""
        while True:
            page = self.broker.call("GET", f"{path}?limit=1000{after}")
            found += page["items"]
            if not page.get("next"):
                return found
            after = f"&after={page['next']}"

    def messages(self, queue: str) -> list[dict[str, Any]]:
        return sorted(self.items(f"/v1/queues/{queue}/messages"), key=lambda it: it["sequence"])

    def ids(self, queue: str) -> list[str]:
        return [it["event"]["id"] for it in self.messages(queue)]

    def topic_ids(self, topic: str) -> list[str]:
        return [it["event"]["id"] for it in self.items(f"/v1/topics/{topic}/events")]

    def wait_until_empty(self, queue: str) -> None:
        eventually(f"{queue} to be empty", lambda: not self.messages(queue))

    def dead_letters(self, queue: str) -> list[tuple[str, str, str]]:
        """The id, reason and detail of each. Waits for the first."""
        found = eventually("a dead letter", lambda: self.messages(queue))
        letters = [(it["event"]["id"], it["dead_letter"]) for it in found]
        return [(name, it["reason"], it.get("detail") or "") for name, it in letters]

    def evidence(self) -> str:
        parts = ["the proxy's last requests:", *map(str, self.proxy.record[-25:])]
        for program in self.programs:
            parts += ["a program's log:", program.log()[-6000:]]
        for node in self.own_nodes:
            parts += [f"the log of node {node.number}:", node.log.read_text()[-1500:]]
        return "\n".join(parts)
