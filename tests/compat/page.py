"""Runs the Python on our pages: each block by itself, against the broker of MILLRACE_SERVER.

    tests/support/with-broker python3 tests/compat/page.py broker/docs/migrate/sqs.md broker/docs/migrate/sns.md
"""

import os
import re
import sys
import textwrap

SERVER = os.environ["MILLRACE_SERVER"]
# SDKs of AWS ask there unless a program names another address.
os.environ |= {
    "AWS_ACCESS_KEY_ID": "any",
    "AWS_SECRET_ACCESS_KEY": "any",
    "AWS_DEFAULT_REGION": "us-east-1",
    "AWS_ENDPOINT_URL": SERVER,
}
BLOCK = re.compile(r"^ *```python\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)

for page in sys.argv[1:]:
    with open(page, encoding="utf-8") as file:
        blocks = BLOCK.findall(file.read())
    assert blocks, f"{page} has no Python"
    for number, block in enumerate(blocks, 1):
        # The addresses of the pages, with and without a scheme.
        text = textwrap.dedent(block).replace("http://localhost:7440", SERVER)
        text = text.replace("localhost:7440", SERVER.removeprefix("http://"))
        exec(compile(text, f"{page}, block {number}", "exec"), {})
        print(f"{page}: block {number} of {len(blocks)} works")
