"""Reading and editing data by path."""

import base64
import json
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import TestCase

from document_property import check
from millrace_plugin import Document, Event, Output, Reject, Transform, Wishes, jsontext
from millrace_plugin.testing import Harness
from test_sdk import plugin

# Both SDKs must give the same results.
CASES = json.loads((Path(__file__).parents[1] / "javascript/document.cases.json").read_bytes())


def document(text: str) -> Document:
    handed = SimpleNamespace(attributes=[], accepted_at_ms=0, body=text.encode())
    return Event(Wishes(body=True), handed).document()


def run(transform: Any, event: dict[str, Any]) -> dict[str, Any]:
    return Harness(plugin(Transform, "transform", transform, Wishes(body=True))).run(event)


class DocumentTest(TestCase):
    def test_edits_equal_those_of_the_parsed_data(self) -> None:
        for seed in range(500):
            with self.subTest(seed=seed):
                check(seed)

    def test_an_edit_drops_duplicates_and_keeps_other_bytes(self) -> None:
        for text, arguments, expected in CASES["edits"]:
            data = document(text)
            if len(arguments) == 1:
                data.remove(*arguments)
            else:
                data.set(*arguments)
            self.assertEqual(jsontext.write(data).decode(), expected)

    def test_a_path_that_cannot_be_set_rejects_the_event(self) -> None:
        for text, path, pointer, detail in CASES["obstacles"]:
            with self.assertRaises(Reject) as caught:
                document(text).set(path, 1)
            expected = {"code": "invalid_data", "detail": detail, "pointer": pointer}
            self.assertEqual(vars(caught.exception), expected)

    def test_data_that_is_not_json_rejects_the_event(self) -> None:
        def code(event: dict[str, Any]) -> Any:
            return run(lambda event: [Output(event.document())], event)["reject"]["code"]

        self.assertEqual(code({}), "no_data")
        for body in [*map(str.encode, CASES["invalid"]), b'"\xff"']:
            self.assertEqual(code({"data_base64": base64.b64encode(body)}), "invalid_data", body)

    def test_a_missing_value_differs_from_null(self) -> None:
        data = document('[{}, [], "", -1, true, false, null]')
        types = ["object", "array", "string", "number", "boolean", "boolean", "null", None]
        self.assertEqual([data.type_of([index]) for index in range(8)], types)
        self.assertEqual((data.get([6], "missing"), data.get([7], "missing")), (None, "missing"))

    def test_depth_has_no_limit(self) -> None:
        deep = "[" * 5000 + "]" * 5000
        self.assertEqual(document(f'{{"deep":{deep},"id":7}}').get(["id"]), 7)

    def test_numbers_keep_their_digits(self) -> None:
        data = document('{"a":19.90,"b":[1e400,-0]}')
        data.set(["c"], [data.get(["a"]), data.get(["b"]), Decimal("0.10")])
        expected = b'{"order":{"a":19.90,"b":[1e400,-0],"c":[19.90,[1e400,-0],0.10]}}'
        self.assertEqual(jsontext.write({"order": data}), expected)

    def test_wrong_arguments_raise(self) -> None:
        data = document("{}")
        paths: list[Any] = ["a.b", [None], [1.5], [True]]
        for path in paths:
            self.assertRaisesRegex(TypeError, "a path is a list", data.remove, path)
        self.assertRaisesRegex(ValueError, "must not be empty", data.remove, [])
        self.assertRaisesRegex(ValueError, "no NaN", data.set, ["a"], float("nan"))
        self.assertRaises(TypeError, data.set, ["a"], {1})

    def test_each_document_is_a_copy_and_is_sent_as_json(self) -> None:
        def transform(event: Event) -> list[Output]:
            edited = event.document()
            edited.remove(["a"])
            return [Output(edited), Output(event.document())]

        outputs = run(transform, {"data": '{"a":1}', "datacontenttype": "text/plain"})["outputs"]
        self.assertEqual([output["data"] for output in outputs], [{}, {"a": 1}])
        self.assertEqual(outputs[0]["attributes"], {"datacontenttype": "application/json"})
