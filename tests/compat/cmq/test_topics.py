"""Topics and subscriptions, with the SDK of CMQ."""

import json
import queue
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from clients import WAYS, Case, account, http
from cmq.queue import QueueMeta
from cmq.subscription import SubscriptionMeta
from cmq.topic import Message, TopicMeta


def topic(name, filter_type=1, of=None):
    made = (of or account()).get_topic(name)
    meta = TopicMeta()
    meta.filterType = filter_type
    made.create(meta)
    return made


def subscribed(topic, name, endpoint, protocol="queue", of=None, **attributes):
    made = (of or account()).get_subscription(topic, name)
    meta = SubscriptionMeta()
    meta.Endpoint, meta.Protocal = endpoint, protocol
    meta.NotifyContentFormat = "SIMPLIFIED"
    for attribute, value in attributes.items():
        setattr(meta, attribute, value)
    made.create(meta)
    return made


def queue_of(name, of=None):
    made = (of or account()).get_queue(name)
    made.create(QueueMeta())
    return made


class Endpoint(BaseHTTPRequestHandler):
    posted = queue.Queue()

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        self.posted.put((self.path, self.headers, body.decode()))
        # The first try of a message fails.
        is_first = self.headers["millrace-attempt"] == "1" and self.path == "/again"
        self.send_response(500 if is_first else 200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Topics(Case):
    def test_messages_go_where_their_tags_say(self):
        for method, digest in WAYS:
            with self.subTest(method=method, digest=digest):
                self.by_tags(account(method, digest), f"tags-{method}-{digest}")

    def by_tags(self, of, name):
        made, all_of, fruit = (
            topic(name, of=of),
            queue_of(f"{name}-all", of),
            queue_of(f"{name}-fruit", of),
        )
        self.assertRefused(6030, 10650, made.publish_message, Message("x"))
        filtered = subscribed(name, "fruit", f"{name}-fruit", of=of, FilterTag=["apple", "pear"])
        self.assertRefused(6030, 10730, made.publish_message, Message("x", ["nut"]))
        every = subscribed(name, "all", f"{name}-all", of=of)
        sent = made.publish_message(Message("1", ["apple", "red"]))
        sent = [sent] + made.batch_publish_message([Message("2"), Message("3")], ["nut"])
        got = all_of.batch_receive_message(16)
        self.assertEqual([it.msgBody for it in got], ["1", "2", "3"])
        self.assertEqual([it.msgId for it in got], [it.msgId for it in sent])
        self.assertEqual([it.msgBody for it in fruit.batch_receive_message(16)], ["1"])
        meta = filtered.get_attributes()
        self.assertEqual(
            (meta.FilterTag, meta.NotifyContentFormat), (["apple", "pear"], "SIMPLIFIED")
        )
        changed = SubscriptionMeta()
        changed.FilterTag, changed.NotifyContentFormat = ["nut"], ""
        filtered.set_attributes(changed)
        made.publish_message(Message("4", ["nut"]))
        filtered.clearFilterTags()
        made.publish_message(Message("5"))
        self.assertEqual([it.msgBody for it in fruit.batch_receive_message(16)], ["4", "5"])
        total, found, _ = made.list_subscription()
        found = [(it["subscriptionName"], it["protocol"], it["endpoint"]) for it in found]
        self.assertEqual((total, found[0]), (2, ("all", "queue", f"{name}-all")))
        self.assertRefused(4000, 10540, made.delete)
        filtered.delete()
        every.delete()
        made.delete()
        self.assertRefused(4440, 10600, made.get_attributes)

    def test_messages_go_where_their_routing_keys_say(self):
        made, eu, all_of = topic("keys", 2), queue_of("keys-eu"), queue_of("keys-all")
        subscribed("keys", "eu", "keys-eu", bindingKey=["order.*.eu"])
        every = subscribed("keys", "all", "keys-all", bindingKey=["#"])
        made.publish_message(Message("1"), "order.new.eu")
        made.batch_publish_message([Message("2")], routingKey="order.new.us")
        self.assertEqual([it.msgBody for it in eu.batch_receive_message(16)], ["1"])
        self.assertEqual([it.msgBody for it in all_of.batch_receive_message(16)], ["1", "2"])
        self.assertEqual(every.get_attributes().bindingKey, ["#"])
        self.assertEqual(made.get_attributes().filterType, 2)
        self.assertRefused(4000, 10700, made.publish_message, Message("x"))
        self.assertRefused(4000, 10691, made.publish_message, Message("x"), "." * 16)
        self.assertRefused(4000, 10710, subscribed, "keys", "none", "keys-all")

    def test_endpoints_get_messages_in_the_form_of_cmq(self):
        server = HTTPServer(("127.0.0.1", 0), Endpoint)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        made = topic("hooks")
        whole = subscribed(
            "hooks", "whole", f"{url}/again", "http", NotifyContentFormat="JSON", FilterTag=["a"]
        )
        subscribed("hooks", "plain", f"{url}/plain", "http", NotifyStrategy="BACKOFF_RETRY")
        sent = made.publish_message(Message('hé"', ["a", "b"]))
        got = [Endpoint.posted.get(timeout=15) for _ in range(3)]
        self.assertEqual(sorted(path for path, *_ in got), ["/again", "/again", "/plain"])
        for path, headers, body in got:
            self.assertEqual(headers["user-agent"], "Qcloud Notification Service Agent")
            self.assertEqual(
                (headers["x-cmq-message-id"], headers["x-cmq-message-tag"]), (sent.msgId, "a, b")
            )
            if path == "/plain":
                self.assertEqual(body, 'hé"')
                continue
            told = json.loads(body)
            names = (told["topicName"], told["subscriptionName"], told["msgId"], told["msgBody"])
            self.assertEqual(names, ("hooks", "whole", sent.msgId, 'hé"'))
        meta = whole.get_attributes()
        self.assertEqual(
            (meta.NotifyStrategy, meta.NotifyContentFormat), ("EXPONENTIAL_DECAY_RETRY", "JSON")
        )
        meta.NotifyStrategy, meta.NotifyContentFormat, meta.FilterTag = (
            "BACKOFF_RETRY",
            "SIMPLIFIED",
            [],
        )
        whole.set_attributes(meta)
        meta = whole.get_attributes()
        self.assertEqual(
            (meta.NotifyStrategy, meta.NotifyContentFormat), ("BACKOFF_RETRY", "SIMPLIFIED")
        )
        self.assertEqual(account().list_queue("hooks")[0], 0)
        found = {it["subscriptionName"]: it["endpoint"] for it in made.list_subscription()[1]}
        self.assertEqual(found, {"whole": f"{url}/again", "plain": f"{url}/plain"})
        whole.delete()
        self.assertEqual(
            [it["name"] for it in http("GET", "/v1/queues?prefix=hooks")["items"]], ["hooks.plain"]
        )

    def test_each_mistake_has_its_code(self):
        made = topic("wrong")
        queue_of("wrong-queue")
        subscribed("wrong", "one", "wrong-queue")
        self.assertRefused(4460, 10550, topic, "wrong")
        self.assertRefused(4000, 10590, topic, "-wrong")
        self.assertRefused(4490, 10470, subscribed, "wrong", "one", "wrong-queue")
        self.assertRefused(4000, 10580, subscribed, "wrong", "a.b", "wrong-queue")
        self.assertRefused(4440, 10600, subscribed, "absent", "one", "wrong-queue")
        self.assertRefused(4440, 10100, subscribed, "wrong", "two", "absent")
        self.assertRefused(4000, 10510, subscribed, "wrong", "two", "x", "mail")
        self.assertRefused(4000, 10500, subscribed, "wrong", "two", "example.com", "http")
        self.assertRefused(4510, 10570, subscribed, "wrong", "two", "http://a b", "http")
        json_format = {"NotifyContentFormat": "JSON"}
        ask = lambda **more: subscribed("wrong", "two", "wrong-queue", **more)
        self.assertRefused(4000, 10640, lambda: ask(**json_format))
        self.assertRefused(4000, 10530, lambda: ask(NotifyContentFormat="XML"))
        self.assertRefused(4000, 10520, lambda: ask(NotifyStrategy="NEVER"))
        self.assertRefused(4000, 10490, lambda: ask(FilterTag=list("abcdef")))
        self.assertRefused(4000, 10350, lambda: ask(FilterTag=["a" * 17]))
        self.assertRefused(4000, 10350, lambda: ask(bindingKey=["a.#"]))
        self.assertRefused(4000, 10720, made.publish_message, Message("x", list("abcdef")))
        self.assertRefused(4440, 10560, account().get_subscription("wrong", "absent").delete)
        self.assertEqual(made.list_subscription()[0], 1)
