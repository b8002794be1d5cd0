"""Moves running producers and consumers from moto to a broker and back: see `migrate`."""

import json
import os
import subprocess
import threading
import time
from pathlib import Path

import boto3
from botocore.config import Config

MOTO, BROKER = "http://127.0.0.1:5000", "http://127.0.0.1:7440"
CONFIG = Config(max_pool_connections=20)
SQS = {side: boto3.client("sqs", endpoint_url=side, config=CONFIG) for side in (MOTO, BROKER)}
SNS = {side: boto3.client("sns", endpoint_url=side, config=CONFIG) for side in (MOTO, BROKER)}
ACCOUNT = "123456789012"
TOPIC = f"arn:aws:sns:eu-west-1:{ACCOUNT}:events"
GROUPS = 3
# The guide has two ways to keep the order: `ledger.fifo` takes that with a link, and
# `payments.fifo` that without.
LINKED = ["orders", "audit", "even", "ledger.fifo"]
UNLINKED = "payments.fifo"
failures = []


def url(side, queue):
    return f"{side}/{ACCOUNT}/{queue}"


def arn(queue):
    return f"arn:aws:sqs:eu-west-1:{ACCOUNT}:{queue}"


def millrace(*arguments):
    command = [os.environ["MILLRACE_BIN"], *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done
    return done


def wait_for(what, condition):
    deadline = time.monotonic() + 180
    while not condition():
        assert not failures, failures
        assert time.monotonic() < deadline, f"{what}\n{millrace('link', 'list').stdout}"
        time.sleep(0.2)


def attributes(name, number):
    texts = {
        "parity": {"DataType": "String", "StringValue": "odd" if number % 2 else "even"},
        "Order-Number": {"DataType": "Number", "StringValue": str(number)},
    }
    # moto cannot deliver a binary attribute through a raw subscription.
    if name in ("events", "audit", "even"):
        return texts
    return texts | {"blob": {"DataType": "Binary", "BinaryValue": bytes([0, 255, number % 256])}}


def body(number):
    return f'{{"number": {number},  "text": "<订单> & more"}}'


class Worker:
    """Repeats `step` on one side at a time."""

    def __init__(self, name):
        self.name, self.side, self.thread = name, None, None

    def switch(self, side):
        """Finishes the current step, and continues on `side`, or stops if that is None."""
        self.side = None
        if self.thread:
            self.thread.join()
        self.side = side
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        try:
            while side := self.side:
                self.step(side)
                time.sleep(0.1)
        except Exception as error:
            failures.append((self.name, error))
            raise


class Producer(Worker):
    sent = 0

    def step(self, side):
        number = self.sent
        more = {"MessageAttributes": attributes(self.name, number)}
        if self.name.endswith(".fifo"):
            more |= {"MessageGroupId": f"g{number % GROUPS}", "MessageDeduplicationId": str(number)}
        if self.name == "events":
            SNS[side].publish(TopicArn=TOPIC, Message=body(number), **more)
        else:
            SQS[side].send_message(QueueUrl=url(side, self.name), MessageBody=body(number), **more)
        self.sent += 1


class Consumer(Worker):
    def __init__(self, name):
        super().__init__(name)
        self.received = []

    def step(self, side):
        for message in receive(side, self.name):
            self.received.append(self.check(message))
            handle = message["ReceiptHandle"]
            SQS[side].delete_message(QueueUrl=url(side, self.name), ReceiptHandle=handle)

    def check(self, message):
        """Returns the number of a message that is as its producer sent it."""
        text = message["Body"]
        if self.name == "audit":
            envelope = json.loads(text)
            assert envelope["TopicArn"] == TOPIC, message
            assert envelope["MessageAttributes"].keys() == attributes(self.name, 0).keys(), message
            text = envelope["Message"]
        number = json.loads(text)["number"]
        assert text == body(number), message
        if self.name != "audit":
            assert message["MessageAttributes"] == attributes(self.name, number), message
        if self.name.endswith(".fifo"):
            assert message["Attributes"]["MessageGroupId"] == f"g{number % GROUPS}", message
        return number


producers = {name: Producer(name) for name in ["orders", "events", "ledger.fifo", UNLINKED]}
consumers = {name: Consumer(name) for name in [*LINKED, UNLINKED]}


def receive(side, queue):
    everything = {"AttributeNames": ["All"], "MessageAttributeNames": ["All"]}
    got = SQS[side].receive_message(QueueUrl=url(side, queue), MaxNumberOfMessages=10, **everything)
    return got.get("Messages", [])


def settings(side, queue):
    found = SQS[side].get_queue_attributes(QueueUrl=url(side, queue), AttributeNames=["All"])
    return found["Attributes"]


def wait_until_empty(side, queue):
    def is_empty():
        counts = settings(side, queue).items()
        return all(count == "0" for name, count in counts if name.startswith("Approximate"))

    wait_for(f"{queue} is empty at {side}", is_empty)


def link_counters(queue):
    return json.loads(millrace("link", "show", f"sqs-{queue}", "--output=json").stdout)["counters"]


def wait_for_traffic(phase):
    goals = {it: len(it.received) + 30 for it in consumers.values()}
    wait_for(phase, lambda: all(len(it.received) >= goal for it, goal in goals.items()))
    print(phase, flush=True)


def declare(side):
    """What the application runs at startup. Returns the ARNs of its subscriptions."""
    redrive = json.dumps({"deadLetterTargetArn": arn("dead"), "maxReceiveCount": 5})
    for queue in ["dead", *consumers]:
        own = {"VisibilityTimeout": "20"}
        own |= {"FifoQueue": "true"} if queue.endswith(".fifo") else {}
        own |= {"RedrivePolicy": redrive} if queue == "orders" else {}
        SQS[side].create_queue(QueueName=queue, Attributes=own, tags={"team": "shop"})
    SNS[side].create_topic(Name="events")
    even = {"RawMessageDelivery": "true", "FilterPolicy": '{"parity": ["even"]}'}
    subscriptions = [
        SNS[side].subscribe(TopicArn=TOPIC, Protocol="sqs", Endpoint=arn(queue), Attributes=own)
        for queue, own in [("audit", {}), ("even", even)]
    ]
    return [it["SubscriptionArn"] for it in subscriptions]


def copy_resources():
    imported = millrace("import", "--from", "aws", "--endpoint", MOTO)
    print(imported.stderr, end="")
    assert "the protocol email is not supported" in imported.stderr
    Path("aws.json").write_text(imported.stdout)
    millrace("config", "apply", "aws.json")
    ours, theirs = (json.loads(settings(it, "orders")["RedrivePolicy"]) for it in (BROKER, MOTO))
    assert ours == theirs
    assert SQS[BROKER].list_queue_tags(QueueUrl=url(BROKER, "orders"))["Tags"] == {"team": "shop"}
    wait_for_traffic("the file is applied")
    assert not any(receive(BROKER, queue) for queue in ["dead", *consumers])


def move_consumers():
    for queue in LINKED:
        consumers[queue].switch(BROKER)
    millrace("link", "resume", *(f"sqs-{it}" for it in [*LINKED, "dead"]), "--credentials-from-env")
    wait_for_traffic("the consumers have moved")


def move_producers():
    producers["ledger.fifo"].switch(None)
    wait_until_empty(MOTO, "ledger.fifo")
    for producer in producers.values():
        producer.switch(BROKER)
    wait_until_empty(MOTO, UNLINKED)
    consumers[UNLINKED].switch(BROKER)
    wait_for_traffic("the producers have moved")
    wait_for("no lag", lambda: all(link_counters(queue)["lag"] == 0 for queue in LINKED))
    print("transferred:", {queue: link_counters(queue)["transferred"] for queue in LINKED})


def move_back():
    millrace("link", "pause", "--all")
    wait_for("paused", lambda: all(link_counters(it)["state"] == "paused" for it in LINKED))
    for producer in producers.values():
        producer.switch(MOTO)
    for queue, consumer in consumers.items():
        wait_until_empty(BROKER, queue)
        consumer.switch(MOTO)
    wait_for_traffic("everything has moved back")


def check_deliveries():
    for producer in producers.values():
        producer.switch(None)
    for queue, consumer in consumers.items():
        wait_until_empty(MOTO, queue)
        consumer.switch(None)
        sent = producers.get(queue, producers["events"]).sent
        expected = range(0, sent, 2 if queue == "even" else 1)
        firsts = list(dict.fromkeys(consumer.received))
        assert sorted(firsts) == list(expected), (queue, set(firsts) ^ set(expected))
        for group in range(GROUPS if queue.endswith(".fifo") else 0):
            own = [number for number in firsts if number % GROUPS == group]
            assert own == sorted(own), (queue, own)
        print(f"{queue}: {len(firsts)} messages, {len(consumer.received) - len(firsts)} duplicates")
    assert [it["Body"] for it in receive(BROKER, "dead")] == ["an old dead letter"]
    assert not failures, failures


def main():
    subscriptions = declare(MOTO)
    SNS[MOTO].subscribe(TopicArn=TOPIC, Protocol="email", Endpoint="ops@shop.test")
    SQS[MOTO].send_message(QueueUrl=url(MOTO, "dead"), MessageBody="an old dead letter")
    for worker in [*producers.values(), *consumers.values()]:
        worker.switch(MOTO)
    copy_resources()
    assert declare(BROKER) == subscriptions
    # The first attempt is abandoned while the links are busy.
    move_consumers()
    move_back()
    move_consumers()
    move_producers()
    move_back()
    check_deliveries()


if __name__ == "__main__":
    main()
