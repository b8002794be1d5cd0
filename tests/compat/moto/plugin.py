"""Runs the tests of moto against a broker: `tests/compat/moto/run`."""

import os

import boto3
import moto.core.models
import pytest

CLIENT = {
    "endpoint_url": os.environ["TEST_SERVER_MODE_ENDPOINT"],
    "region_name": "us-east-1",
    "aws_access_key_id": "any",
    "aws_secret_access_key": "any",
}


def reset(_):
    """Begins each test with an empty broker, as the server of moto does when it is told to."""
    sns = boto3.client("sns", **CLIENT)
    for page in sns.get_paginator("list_topics").paginate():
        for topic in page["Topics"]:
            sns.delete_topic(TopicArn=topic["TopicArn"])
    sqs = boto3.client("sqs", **CLIENT)
    for url in sqs.list_queues().get("QueueUrls", []):
        sqs.delete_queue(QueueUrl=url)


moto.core.models.ServerModeMockAWS.reset = reset


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselects tests by their whole name. pytest would also drop those that begin with it."""
    names, config.option.deselect = config.option.deselect or [], None
    skipped = [item for item in items if item.nodeid.partition("[")[0] in names]
    config.hook.pytest_deselected(items=skipped)
    items[:] = [item for item in items if item not in skipped]
