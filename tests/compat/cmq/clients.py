"""The clients that the tests ask with. The broker's address comes from MILLRACE_SERVER."""

import json
import os
import sys
import tempfile
import types
import unittest
import urllib.error
import urllib.request

SERVER = os.environ["MILLRACE_SERVER"]
HOST = SERVER.removeprefix("http://")

# The SDK of CMQ makes a folder for its log beside the program, and imports a module that newer
# versions of Python lack.
sys.path.insert(0, tempfile.mkdtemp())
try:
    import mailcap  # noqa: F401
except ImportError:
    sys.modules["mailcap"] = types.SimpleNamespace(subst=None)
from cmq.account import Account  # noqa: E402
from cmq.cmq_exception import CMQServerException  # noqa: E402

del sys.path[0]

# Each way in which the SDK can send and sign.
WAYS = [(method, digest) for method in ("GET", "POST") for digest in ("sha1", "sha256")]


def account(method="POST", digest="sha1", key=("AKIDtest", "secret")):
    """The SDK of CMQ."""
    made = Account(SERVER, *key)
    made.set_sign(digest)
    made.get_client().set_method(method)
    return made


def http(method, path, body=None, headers=None):
    """A request, and its answer as JSON."""
    headers = {"content-type": "application/json", **(headers or {})}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(SERVER + path, data, headers, method=method)
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.loads(answer.read() or b"null")


def sqs(action, **members):
    """A request of SQS."""
    headers = {"x-amz-target": f"AmazonSQS.{action}", "content-type": "application/x-amz-json-1.0"}
    return http("POST", "/", members, headers)


def without(method, path):
    """Deletes something that may be there."""
    try:
        http(method, path)
    except urllib.error.HTTPError as error:
        if error.code != 404:
            raise


class Case(unittest.TestCase):
    def assertRefused(self, code, module, ask, *arguments):
        """`ask` is refused with a code, and a message that begins with the code of the module."""
        with self.assertRaises(CMQServerException) as refused:
            ask(*arguments)
        told = refused.exception
        self.assertEqual(
            (told.code, told.message.split(")")[0]), (code, f"({module}"), told.message
        )
        return told
