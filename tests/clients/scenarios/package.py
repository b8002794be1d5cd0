"""The README's program, and the tests of what only one language has."""

from harness.scene import Scene, Skipped, equal, scenario
from harness.waiting import PATIENCE, eventually

from .connecting import start_with_tokens


@scenario
def the_packages_own_tests_pass(scene: Scene):
    if not (scene.installed / "test").exists():
        raise Skipped("there are none")
    tests = scene.program("test", MILLRACE_SERVER=scene.broker.url, MILLRACE_BIN=scene.binary)
    equal(tests.process.wait(4 * PATIENCE), 0)


@scenario
def the_readmes_program_publishes_and_handles_an_event(scene: Scene):
    token = start_with_tokens(scene).token
    queue = scene.queue("orders-mail", kind="fifo")
    topic = scene.topic(queue, name="orders")
    program = scene.program("readme", MILLRACE_SERVER=scene.proxy.urls[0], MILLRACE_TOKEN=token)

    def has_acked() -> bool:
        assert program.process.poll() is None, "the program has ended"
        return any(it.acks for it in scene.proxy.requests("ack") + scene.proxy.requests("receive"))

    eventually("an ack", has_acked)
    scene.wait_until_empty(queue)
    assert scene.topic_ids(topic)
    receive = scene.proxy.requests("receive")[0].json
    assert receive["max"] > 1 and receive["max_per_key"] == 1, f"not an ordered pool: {receive}"
    program.process.terminate()
    program.process.wait(PATIENCE)
