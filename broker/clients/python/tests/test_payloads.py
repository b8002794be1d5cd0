"""Python's own types as data and as options."""

import copy
import dataclasses
import enum
import functools
import json
import pickle
import unittest
import uuid
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal

import millrace
import pydantic
from test_python import WithQueue

PRICE = Decimal("12345678901234567890.10")
MOMENT = datetime(2027, 1, 2, 3, 4, 5, 6, timezone.utc)
EXACT = functools.partial(json.loads, parse_float=Decimal)


class Color(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Line:
    price: Decimal
    color: Color


class Order(pydantic.BaseModel):
    order_id: uuid.UUID = pydantic.Field(alias="orderId")
    placed: datetime
    prices: list[Decimal]
    tags: set[str]


class Payloads(WithQueue, unittest.TestCase):
    def received(self, **options):
        with millrace.Client(**options) as client:
            return client.queue(self.queue.name).receive(10).result()

    def test_everyday_types_keep_their_values(self):
        name = uuid.uuid4()
        order = Order(orderId=name, placed=MOMENT, prices=[PRICE], tags={"a"})
        self.queue.send([Line(PRICE, Color.RED), MOMENT, date(2027, 1, 2), name], key=name)
        self.queue.send(order).result()
        plain, model = self.received(decoder=EXACT)
        times = ["2027-01-02T03:04:05.000006+00:00", "2027-01-02"]
        self.assertEqual(plain.data, [{"price": PRICE, "color": "red"}, *times, str(name)])
        self.assertEqual((str(plain.data[0]["price"]), plain.key), (str(PRICE), str(name)))
        self.assertEqual(model.data["prices"], [PRICE])
        self.assertEqual(Order.model_validate(model.data), order)

    def test_a_dataclass_of_pydantic_keeps_its_aliases_and_exclusions(self):
        @pydantic.dataclasses.dataclass
        class Login:
            count: int = pydantic.Field(alias="N")
            password: str = pydantic.Field(default="secret", exclude=True)

        self.assertEqual(millrace.Message.of(Login(N=1)).data, {"N": 1})

    def test_a_value_that_would_change_is_refused(self):
        class Reading(pydantic.BaseModel):
            value: float = 0
            password: pydantic.SecretStr | None = None

        for data in (Decimal("NaN"), Reading(value=float("inf")), Reading(password="x")):
            self.assertRaises(ValueError, self.queue.send, data)
        for data in ({1}, {"a": b"b"}, Line, iter([1])):
            self.assertRaisesRegex(TypeError, "encoder", self.queue.send, data)

    def test_an_encoder_gets_all_data_but_text_and_bytes(self):
        with millrace.Client(encoder=lambda it: json.dumps(sorted(it))) as client:
            for data in ({2, 1}, "ba"):
                client.queue(self.queue.name).send(data)
        self.assertEqual(self.data(), [[1, 2], "ba"])
        with millrace.Client(encoder=repr) as client:
            self.assertRaisesRegex(ValueError, "encoder", client.queue("q").send, {1})

    def test_the_error_of_a_decoder_fails_only_its_message(self):
        for data in ([1], 2, "text"):
            self.queue.send(data).result()
        bad, good, text = self.received(decoder=int)
        self.assertEqual((good.data, text.data), (2, "text"))
        self.assertRaises(ValueError, lambda: bad.data)

    def test_a_message_can_be_made_copied_and_pickled(self):
        made = millrace.Message.of({"at": MOMENT}, key="k", receive_count=3)
        for it in (made, copy.deepcopy(made), pickle.loads(pickle.dumps(made))):
            self.assertEqual((it.data, it.key), ({"at": MOMENT.isoformat()}, "k"))
            self.assertEqual((it.receive_count, it.cancelled.is_set()), (3, False))

    def test_lists_and_durations_are_accepted(self):
        for data, delay in ((1, None), (2, timedelta(0)), (3, timedelta(hours=1))):
            self.queue.send(data, delay=delay).result()
        messages = self.queue.receive(10, wait=0.5).result()
        self.queue.ack(messages).result()
        self.assertEqual(([it.data for it in messages], self.data()), ([1, 2], [3]))

    def test_a_misspelled_option_names_the_right_one(self):
        work, send = functools.partial(self.queue.work, print), self.queue.send
        for call, wrong, right in (
            (millrace.Client, "url", "urls"),
            (millrace.Client, "requestTimeoutSeconds", "request_timeout"),
            (work, "leaseSeconds", "lease"),
            (work, "concurency", "concurrency"),
            (send, "contentType", "content_type"),
            (self.queue.receive, "wait_seconds", "wait"),
            (millrace.Retry, "delaySeconds", "seconds"),
        ):
            self.assertRaisesRegex(TypeError, f"did you mean `{right}`", call, **{wrong: 1})
