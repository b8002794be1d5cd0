"""Handles the orders of one queue, and prints a line for each. Usage: worker.py QUEUE"""

import json
import sys

import millrace

COUNTRIES = {"DE", "FR", "US"}


def record(outcome: str, message: millrace.Message) -> None:
    """Stands in for the shop's database, where a repeated order must have no second effect."""
    sys.stdout.write(json.dumps({**message.data, "outcome": outcome}) + "\n")
    sys.stdout.flush()


def check_country(message: millrace.Message) -> None:
    # `Reject` moves the order to the dead-letter queue at once. Other exceptions are retried.
    if message.data["country"] not in COUNTRIES:
        raise millrace.Reject(f"no carrier delivers to {message.data['country']}")


def ship(message: millrace.Message) -> None:
    check_country(message)
    record("shipped", message)


def review(message: millrace.Message) -> None:
    check_country(message)
    record("reviewed", message)


def refund(message: millrace.Message) -> None:
    record("refunded", message)


HANDLERS = {"orders-small": ship, "orders-large": review, "orders-failed": refund}

if __name__ == "__main__":
    queue = sys.argv[1]
    with millrace.Client() as client:
        # Acknowledges each order whose handler returns, until SIGINT or SIGTERM.
        client.queue(queue).work(HANDLERS[queue], concurrency=4).run()
