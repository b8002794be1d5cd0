"""JSON keeps what a plugin does not change."""

import json
import random
from collections import OrderedDict
from copy import deepcopy
from datetime import UTC, date, datetime
from decimal import Decimal
from unittest import TestCase
from uuid import UUID

from millrace_plugin import Description, Output, Stateful, Wishes, jsontext
from millrace_plugin.jsontext import forget_unused_numbers, parse, write
from millrace_plugin.testing import Harness

NUMBERS = (
    b'{"z":1234567890123456789012,"b":0.10,"huge":[1e400,2E+400,1e-400],'
    b'"long":30.8136457589144221234,"zeros":[-0.0,-0,0,0.00],"a":0.00001,"c":0.1}'
)


class JsonTextTest(TestCase):
    def test_numbers_keep_their_digits_and_keys_their_order(self):
        self.assertEqual(write(parse(NUMBERS)), NUMBERS)
        self.assertEqual(write(OrderedDict(deepcopy(parse(NUMBERS)))), NUMBERS)

    def test_random_numbers_keep_their_digits(self):
        generator = random.Random(1)
        for _ in range(20_000):
            integer = generator.randrange(10 ** generator.randrange(18))
            fraction = "".join(generator.choices("0000123456789", k=generator.randrange(1, 18)))
            text = f"{generator.choice(['', '-'])}{integer}.{fraction}".encode()
            self.assertEqual(write(parse(text)), text)

    def test_a_plugin_sees_ordinary_numbers(self):
        data = parse(NUMBERS)
        self.assertEqual(data, json.loads(NUMBERS))
        self.assertEqual([type(data[key]) for key in ("z", "b", "long")], [int, float, float])

    def test_a_computed_number_does_not_take_the_digits_of_an_equal_one(self):
        (price,) = parse("[0.10]")
        self.assertEqual(write((price, round(price, 1), price * 2)), b"[0.10,0.1,0.2]")

    def test_strings_are_never_taken_for_numbers(self):
        text = b'{"<#>":"<#>1,2<#>","price":0.10,"half":"\\ud800 \xc3\xa9"}'
        self.assertEqual(write(parse(text)), text)

    def test_only_numbers_that_are_still_held_are_remembered(self):
        held = parse("0.10")
        for _ in range(1000):
            parse(NUMBERS)
            forget_unused_numbers()

        self.assertLess(len(jsontext._sources), 100)
        self.assertEqual(write(held), b"0.10")

    def test_dates_decimals_and_uuids_have_their_usual_forms(self):
        moment = datetime(2026, 7, 1, 22, 30, tzinfo=UTC)
        values = [moment, date(2026, 7, 1), moment.time(), Decimal("0.10"), UUID(int=1)]
        expected = (
            b'["2026-07-01T22:30:00+00:00","2026-07-01","22:30:00",0.10,'
            b'"00000000-0000-0000-0000-000000000001"]'
        )
        self.assertEqual(write(values), expected)
        self.assertRaises(ValueError, write, Decimal("NaN"))
        self.assertRaises(TypeError, write, {1, 2})

    def test_events_state_and_configuration_keep_their_digits(self):
        class Delay(Stateful):
            description = Description("delay", "1.0.0", "Sends the previous event's data.")
            wishes = Wishes(body=True)

            def handle(self, event, state):
                previous = state.get("previous")
                state.put("previous", event.json())
                return [Output([self.config, previous], {"day": date(2026, 7, 1)})]

        harness = Harness(Delay, parse('{"rate":1.50}'))
        harness.run({"data": parse(NUMBERS)})
        (output,) = harness.run({"data": 0})["outputs"]

        self.assertEqual(write(output["data"]), b'[{"rate":1.50},' + NUMBERS + b"]")
        self.assertEqual(output["attributes"], {"day": "2026-07-01"})
