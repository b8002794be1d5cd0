"""Calls packages of PyPI as their manuals do. An event names one, and gets its result."""

import io
from datetime import date

import arrow
import bs4
import email_validator
import fastavro
import fastjsonschema
import jinja2
import jsonata
import jwt
import markdown
import marshmallow
import maxminddb
import msgpack
import phonenumbers
import pycountry
import simplejson
import slugify
import ua_parser
import xmltodict
import yaml
from google.protobuf import json_format, struct_pb2
from markupsafe import escape
from millrace_plugin import Description, Output, Transform, Wishes
from stdnum import iban

BROWSER = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0"
KEY = "0123456789abcdef" * 2
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "total", "type": "long"}]}


def avro(codec):
    file = io.BytesIO()
    fastavro.writer(file, ORDER, [{"total": 5}], codec=codec)
    file.seek(0)
    return list(fastavro.reader(file))


def geoip():
    """Reads the smallest database: one node, whose two halves have the same record."""
    metadata = {
        "node_count": b"\xc1\x01",
        "record_size": b"\xa1\x18",
        "ip_version": b"\xa1\x04",
        "database_type": b"\x41t",
        "languages": b"\x00\x04",
        "binary_format_major_version": b"\xa1\x02",
        "binary_format_minor_version": b"\xa0",
        "build_epoch": b"\x01\x02\x01",
        "description": b"\xe0",
    }
    fields = [bytes([0x40 + len(key)]) + key.encode() + value for key, value in metadata.items()]
    content = b"\0\0\x11" * 2 + bytes(16) + b"\x42FR" + b"\xab\xcd\xefMaxMind.com\xe9"
    file = io.BytesIO(content + b"".join(fields))
    return maxminddb.open_database(file, maxminddb.MODE_FD).get("192.0.2.1")


def protobuf():
    encoded = json_format.ParseDict({"a": "b"}, struct_pb2.Struct()).SerializeToString()
    return json_format.MessageToDict(struct_pb2.Struct.FromString(encoded))


class Day(marshmallow.Schema):
    day = marshmallow.fields.Date()


CALLS = {
    "arrow": lambda: arrow.get("2026-07-01T12:00Z").to("Europe/Berlin").hour,
    "beautifulsoup4": lambda: bs4.BeautifulSoup("<p><b>x", "html.parser").find("b").text,
    "email-validator": lambda: (
        email_validator.validate_email("a@Bücher.de", check_deliverability=False).ascii_email
    ),
    "fastavro": lambda: avro("deflate"),
    "fastavro with bzip2": lambda: avro("bzip2"),
    "fastjsonschema": lambda: fastjsonschema.validate({"type": "integer"}, 5),
    "Jinja2": lambda: jinja2.Template("{{ a | upper }}").render(a="x"),
    "jsonata-python": lambda: jsonata.Jsonata("$sum(a)").evaluate({"a": [1, 2]}),
    "Markdown": lambda: markdown.markdown("*a*"),
    "MarkupSafe": lambda: str(escape("<")),
    "marshmallow": lambda: Day().load({"day": "2026-03-03"})["day"] == date(2026, 3, 3),
    "maxminddb": geoip,
    "msgpack": lambda: msgpack.unpackb(msgpack.packb({"a": 1})),
    "phonenumbers": lambda: phonenumbers.region_code_for_number(phonenumbers.parse("+4930123456")),
    "protobuf": protobuf,
    "pycountry": lambda: pycountry.countries.get(alpha_2="FR").name,
    "PyJWT": lambda: jwt.decode(jwt.encode({"sub": "ann"}, KEY), KEY, ["HS256"]),
    "python-slugify": lambda: slugify.slugify("Crème brûlée"),
    "python-stdnum": lambda: iban.is_valid("DE89 3704 0044 0532 0130 00"),
    "PyYAML": lambda: yaml.safe_load("a: [1]"),
    "simplejson": lambda: simplejson.loads('{"a": 1}'),
    "ua-parser": lambda: ua_parser.parse(BROWSER).user_agent.family,
    "xmltodict": lambda: xmltodict.parse("<a b='1'>c</a>"),
}


class Libraries(Transform):
    description = Description("libraries", "1.0.0", "Uses packages of PyPI.")
    wishes = Wishes(attributes=["subject"])

    def transform(self, event):
        return [Output({"result": CALLS[event.attributes["subject"]]()})]
