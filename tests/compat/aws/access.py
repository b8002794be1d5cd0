"""A broker that wants signatures, and clients of AWS's SDK that sign with access keys of its users."""

import json
import os
import subprocess

import boto3
from botocore.config import Config
from botocore.httpsession import URLLib3Session


def millrace(*arguments):
    """What a command prints, read as JSON."""
    command = [os.environ["MILLRACE_BIN"], *arguments, "--output", "json"]
    return json.loads(subprocess.run(command, check=True, capture_output=True).stdout)


def user(name, *policies):
    """Makes a user, and gives the access key as boto3 takes it."""
    millrace("user", "create", name, *(part for policy in policies for part in ("--policy", policy)))
    key = millrace("key", "create", name, "--access-key")
    return {
        "aws_access_key_id": key["access_key_id"],
        "aws_secret_access_key": key["secret_access_key"],
    }


def client(service, key, tries=1, **options):
    return boto3.client(
        service,
        endpoint_url=os.environ["MILLRACE_SERVER"],
        region_name="eu-west-1",
        config=Config(retries={"total_max_attempts": tries}),
        **{**key, **options},
    )


def lose_first_answer(client, action):
    """The SDK gets an error in place of the first answer to an action, and so tries again."""
    lost = []

    def send(request, **_):
        if not lost:
            lost.append(URLLib3Session().send(request))
            lost[0].status_code = 503
            return lost[0]

    client.meta.events.register(f"before-send.*.{action}", send)


def statement(effect, name, action, arn):
    """A statement of the policy of a queue or topic, about a user."""
    principal = {"AWS": f"arn:aws:iam::000000000000:user/{name}"}
    return {"Effect": effect, "Principal": principal, "Action": action, "Resource": arn}
