"""Sends requests of other services to a broker, and compares its answers with those of files.

    UPDATE=1 tests/support/with-broker .cache/aws-json/bin/python tests/compat/exchanges/check.py sqs

A file has requests as they go over the wire, each with its answer behind it, in lines that begin
with `=`. The first line has method, path and action. Parameters stand decoded, one a line.
`UPDATE=1` writes the answers that come.

What changes from one run to the next has a word in its place, such as RECEIPT. In a request, the
word stands for the last one that an answer had. Answers of AWS must have the shapes that AWS
publishes for its SDKs, and each action must be asked for."""

import http.client
import json
import os
import re
import sys
from difflib import unified_diff
from pathlib import Path
from urllib.parse import quote_plus
from xml.etree import ElementTree

import botocore.parsers
import botocore.session

HOST = os.environ["MILLRACE_SERVER"].removeprefix("http://")


def behind(*names):
    """What follows one of these names, in JSON or XML."""
    marks = [f"{name}{mark}" for name in names for mark in ('":"', '": "', '":', '": ', ">")]
    return "|".join(rf"(?<={mark})[\w-]+" for mark in marks)


# In this order: a receipt may have what looks like a number.
WORDS = {
    "HOST": re.escape(HOST),
    "REQUEST": behind("requestId", "RequestId"),
    "TEN_MEGABYTES": "x{1000,}",
    "TASK": f"(?:{behind('TaskHandle')})=*",
    "MOVED": behind("ApproximateNumberOfMessagesMoved"),
    "UUID": r"\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b",
    "RECEIPT": r"\bAAAA[\w-]{28}(?![\w-])|\b0000[0-9a-fA-F]{44}\b",
    "DIGEST": behind("MD5OfBody"),
    "TOKEN": r"\b[0-9a-f]{60,}\b|(?<=SimpleNotificationService-)\w+",
    "TIME": r"\b\d{4}-\d\d-\d\dT[\d:.]+Z|\b1[7-9]\d{8}(?:\d{3})?\b",
    "NUMBER": r"\b\d{17,20}\b",
    "ID": r"(?:(?<=queue-)|(?<=topic-)|(?<=subsc-))[0-9a-f]{8}\b",
}

# The versions by which requests name services.
VERSIONS = {"2012-11-05": "sqs", "2010-03-31": "sns", "2011-06-15": "sts"}

# Mobile phones and apps, and filters for secrets: the broker has none.
NOT_SERVED = re.compile("SMS|Phone|Platform|Endpoint|OriginationNumber|DataProtection")


class Words:
    """What stands for what changes from one run to the next."""

    def __init__(self):
        self.last = {"HOST": HOST, "TEN_MEGABYTES": 10_000_000 * "x"}

    def put(self, text):
        for word, pattern in WORDS.items():
            for found in re.finditer(pattern, text):
                self.last[word] = found[0]
            text = re.sub(pattern, word, text)
        return text

    def take(self, text):
        words = "|".join(WORDS)
        return re.sub(rf"\b(?:{words})\b", lambda word: self.last[word[0]], text)


def ask(connection, lines):
    """Sends a request; gives the answer with its body."""
    (method, path, *action), body = lines[0].split(), "\n".join(lines[1:])
    headers = {}
    match action:
        case [target]:
            headers = {"x-amz-target": target, "content-type": "application/x-amz-json-1.0"}
        case [version, name]:
            headers = {"x-tc-version": version, "x-tc-action": name}
    if not body.startswith(("{", "[")):
        pairs = (line.split("=", 1) for line in lines[1:])
        body = "&".join("=".join(map(quote_plus, pair)) for pair in pairs)
        headers["content-type"] = "application/x-www-form-urlencoded"
    headers.setdefault("content-type", "application/json")
    connection.request(method, path, body.encode(), headers)
    answer = connection.getresponse()
    return answer, answer.read()


def texts(shape, value):
    """How many texts a value has that are not empty, names in maps among them. A KeyError means
    that AWS has no such member."""
    match shape.type_name:
        case "structure":
            return sum(texts(shape.members[name], inner) for name, inner in value.items())
        case "list":
            return sum(texts(shape.member, inner) for inner in value)
        case "map":
            return sum(1 + texts(shape.value, inner) for inner in value.values())
    return int(value not in ("", b""))


def check_shape(model, name, answer, body):
    """Whether an SDK of AWS finds everything that an answer has."""
    shape = model.operation_model(name).output_shape
    if answer.status != 200 or shape is None:
        return
    if body.startswith(b"{"):
        texts(shape, json.loads(body))
        return
    parser = botocore.parsers.create_parser("query")
    response = {"body": body, "headers": {}, "status_code": 200}
    parsed = parser.parse(response, shape)
    del parsed["ResponseMetadata"]
    result = ElementTree.fromstring(body)[0]
    leaves = [it for it in result.iter() if len(it) == 0 and it.text]
    assert texts(shape, parsed) == len(leaves), (name, parsed, body)


def shown(answer, body):
    """An answer as the files have it."""
    error = answer.headers.get("x-amzn-query-error", "")
    text = body.decode()
    if text.startswith("{") and len(text) > 97:
        text = json.dumps(json.loads(text), indent=1, ensure_ascii=False)
    lines = [f"{answer.status} {error}".strip(), *re.sub("><(?!/)", ">\n<", text).splitlines()]
    return [f"= {line}" for line in lines]


def asked(lines):
    """The service of AWS that a request is for, and the action; none for others."""
    if target := re.search(r" AmazonSQS\.(\w+)$", lines[0]):
        return "sqs", target[1]
    found = dict(line.split("=", 1) for line in lines[1:] if "=" in line)
    return VERSIONS.get(found.get("Version")), found.get("Action")


def run(file):
    """Asks everything in a file; gives the file as it should be, and which actions were asked."""
    connection, words = http.client.HTTPConnection(HOST, timeout=60), Words()
    session, blocks, actions = botocore.session.get_session(), [], set()
    for block in file.read_text().strip().split("\n\n"):
        lines = [line for line in block.splitlines() if not line.startswith("= ")]
        request = [words.take(line) for line in lines if not line.startswith("#")]
        if request:
            answer, body = ask(connection, request)
            service, action = asked(request)
            if service:
                model = session.get_service_model(service)
                if action in model.operation_names:
                    actions.add((service, action))
                    check_shape(model, action, answer, body)
            lines += [words.put(line) for line in shown(answer, body)]
        blocks.append("\n".join(lines))
    return "\n\n".join(blocks) + "\n", actions


def main(names):
    wrong, actions = [], set()
    for name in names:
        file = Path(__file__).with_name(f"{name}.txt")
        text, asked_for = run(file)
        actions |= asked_for
        if os.environ.get("UPDATE"):
            file.write_text(text)
        elif text != (known := file.read_text()):
            wrong.append(name)
            lines = (it.splitlines() for it in (known, text))
            print(*unified_diff(*lines, name, "now", lineterm=""), sep="\n")
    session = botocore.session.get_session()
    for service in {service for service, _ in actions} - {"sts"}:
        every = session.get_service_model(service).operation_names
        left = [it for it in every if (service, it) not in actions and not NOT_SERVED.search(it)]
        assert not left, f"{service}: nothing asks for {left}"
    assert not wrong, f"other answers than in {wrong}"
    print(len(actions), "actions of AWS answer as they did")


if __name__ == "__main__":
    main(sys.argv[1:])
