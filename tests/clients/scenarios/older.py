"""Brokers without `ordered`, `max_per_key`, a nack's `reason` and `release` (rule 3)."""

import math
import os

from harness.proxy import problem
from harness.scene import Scene, Skipped, equal, scenario
from harness.waiting import eventually

from .producing import hold_a_request, pass_events_unchanged, publish_past_a_full_queue


def imitate_release_0_2(scene: Scene) -> None:
    refusals = [
        (lambda it: "ordered" in it.target, problem(400, "unknown_parameter")),
        (
            lambda it: it.verb == "receive" and "max_per_key" in it.json,
            problem(400, "unknown_field"),
        ),
        (lambda it: it.verb == "nack" and "reason" in it.json, problem(400, "unknown_field")),
        ("release", problem(404, "not_found")),
    ]
    for match, answer in refusals:
        scene.proxy.on(match, times=math.inf, answer=answer)


def work_without_the_new_features(scene: Scene) -> None:
    client = scene.client()
    pass_events_unchanged(scene, client)
    if scene.language not in scene.WITHOUT_PRODUCER:
        publish_past_a_full_queue(scene, client)

    (queue, dead), client = scene.queue_with_dead_letters("fifo", 2), scene.client()
    scene.fill(queue, "a1", "a2", "a3", "b1")
    worker = scene.work(client, queue, concurrency=4, ordered=True)
    calls = {it.id: it for it in (client.call(1), client.call(2))}
    client.on_call = lambda it: it.finish("fail" if it.id == "a1" else "ack", reason="bad")
    client.on_call(calls["a1"])
    eventually("the key a", lambda: scene.ids(queue) == ["b1"])
    client.ask("stop", grace=1)
    calls["b1"].wait_for_cancellation()
    calls["b1"].finish()
    worker.ok()
    equal([it.id for it in client.calls[2:]], ["a1", "a2", "a3"])
    equal([it[0] for it in scene.dead_letters(dead)], ["a1"])
    equal([it["event"]["id"] for it in scene.take(queue)], ["b1"])
    codes = [
        it.answer.json["code"]
        for it in scene.proxy.record
        if it.answer and it.answer.status in (400, 404, 409)
    ]
    assert 0 < len(codes) <= 4, f"each feature should be tried once: {codes}"


@scenario
def an_imitation_of_release_0_2_works(scene: Scene):
    imitate_release_0_2(scene)
    work_without_the_new_features(scene)


@scenario
def a_cluster_that_is_held_at_an_old_format_works(scene: Scene):
    scene.start_brokers(1, "--format-version-max", "1")
    work_without_the_new_features(scene)


@scenario
def a_released_broker_works(scene: Scene):
    if not (binary := os.environ.get("RELEASED_BIN")):
        raise Skipped("needs RELEASED_BIN")
    # With more groups it spreads the queues, and a full one elsewhere does not refuse a publish.
    scene.start_brokers(1, "--groups", "1", binary=os.path.abspath(binary))
    work_without_the_new_features(scene)


@scenario
def a_batch_in_doubt_drops_only_the_parameter(scene: Scene):
    scene.need_background_producer()
    client, to = scene.client(), {"queue": scene.queue()}
    held = hold_a_request(scene, client, to)
    replies = [client.publish(to, name, key="a") for name in ("a1", "a2")]
    client.ask("ping").ok()
    lost = scene.proxy.on("messages", drop=True)
    imitate_release_0_2(scene)
    held.release()
    equal([it.ok()["sequence"] for it in replies], [2, 3])
    attempts = [("ordered" in it.target, it.key, it.body) for it in scene.proxy.record[1:]]
    equal(attempts, [(it, lost.wait().key, lost.wait().body) for it in (True, True, False)])
    equal(scene.ids(to["queue"]), ["first", "a1", "a2"])
