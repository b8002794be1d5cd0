package millrace;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import org.junit.Test;

/** What the conformance suite cannot see: threads, interrupts, futures and the tracing hook. */
public class ClientTest extends ScriptedServer {
    @Test
    public void cancellingAReceiveClosesItsConnectionAndReleasesWhatItLeased() throws Exception {
        try (Client client = builder().build()) {
            var received = client.queue("q").receive(1, Duration.ofMinutes(10));
            Call poll = take();
            assertTrue(received.cancel(false));
            poll.awaitClose();
            Call repeated = take();
            repeated.answer("{'messages':[{'receipt':'r','event':{}}]}");
            assertEquals(poll.body().replace(":600}", ":0}"), repeated.body());
            expectRelease();
        }
    }

    @Test
    public void aCancelledReceiveWithoutAWaitReleasesItsResponse() throws Exception {
        try (Client client = builder().build()) {
            var received = client.queue("q").receive(1, Duration.ZERO);
            Call receive = take();
            assertTrue(received.cancel(true));
            receive.answer("{'messages':[{'receipt':'r','event':{}}]}");
            expectRelease();
        }
    }

    private void expectRelease() throws IOException {
        Call release = take();
        release.answer("{'failed':[]}");
        assertEquals("POST /v1/queues/q/release HTTP/1.1", release.start());
        assertEquals("{\"receipts\":[\"r\"]}", release.body());
    }

    @Test
    public void aCloseWithALimitEndsAWaitForRoom() throws Exception {
        Client client = builder().bufferBytes(1).build();
        var sent = client.queue("q").send(EVENT);
        take();
        var blocked = new FutureTask<>(() -> client.queue("q").send(EVENT));
        var thread = new Thread(blocked);
        thread.start();
        while (!(LockSupport.getBlocker(thread) instanceof Condition)) {
            Thread.sleep(10);
        }
        assertEquals(new Report(0, 1, List.of()), client.close(Duration.ZERO));
        assertEquals(MillraceException.OutcomeUnknown.class,
            assertThrows(CompletionException.class, sent::join).getCause().getClass());
        assertEquals(MillraceException.Closed.class,
            assertThrows(ExecutionException.class, blocked::get).getCause().getClass());
    }

    @Test
    public void aCallThatWaitsForRoomBlocksNoOtherQueueAndFailsWithItsKey() throws Exception {
        try (Client client = builder().bufferBytes(10_000).build()) {
            client.queue("q").send(Event.text("x".repeat(7000)).key("k").build());
            Call first = take();
            var second = new CompletableFuture<CompletableFuture<Accepted>>();
            var thread = new Thread(
                () -> second.complete(client.queue("q").send(Event.empty().key("k").build())));
            thread.start();
            while (!(LockSupport.getBlocker(thread) instanceof Condition)) {
                Thread.sleep(10);
            }
            var elsewhere = client.queue("other").send(EVENT);
            take().answer(ACCEPTED);
            elsewhere.join();
            first.answer("{'messages':[{'error':{'status':413,'code':'message_too_large'}}]}");
            var cause = assertThrows(CompletionException.class, second.join()::join).getCause();
            assertEquals(MillraceException.EarlierEventFailed.class, cause.getClass());
        }
    }

    @Test
    public void closingEndsAReceive() throws Exception {
        Client client = builder().build();
        var received = client.queue("q").receive(1, Duration.ofMinutes(10));
        Call poll = take();
        client.close();
        poll.awaitClose();
        var failure = assertThrows(CompletionException.class, received::join);
        assertEquals(MillraceException.Closed.class, failure.getCause().getClass());
    }

    @Test
    public void theTimeoutCoversTheBody() throws Exception {
        try (Client client = builder().requestTimeout(Duration.ofSeconds(5)).build()) {
            var published = client.topic("t").publish(EVENT);
            Call stalled = take();
            stalled.write("HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{");
            stalled.awaitClose();
            Call repeated = take();
            repeated.answer(ACCEPTED);
            assertEquals(stalled.body(), repeated.body());
            assertEquals(1, published.join().sequence());
        }
    }

    @Test
    public void aBlockedCallbackHoldsUpNoEvent() throws Exception {
        try (Client client = builder().build()) {
            var thread = new CompletableFuture<String>();
            var gate = new Semaphore(0);
            client.topic("t").publish(EVENT).thenRun(() -> {
                thread.complete(Thread.currentThread().getName());
                gate.acquireUninterruptibly();
            });
            take().answer(ACCEPTED);
            assertEquals("millrace-callback", thread.join());
            var second = client.topic("t").publish(EVENT);
            assertFalse(second.cancel(true));
            take().answer(ACCEPTED);
            client.flush();
            assertTrue(second.isDone());
            gate.release();
        }
    }

    @Test
    public void anInterruptEndsTheWaitForRoom() throws Exception {
        try (Client client = builder().bufferBytes(1).build()) {
            Topic topic = client.topic("t");
            topic.publish(EVENT);
            Thread.currentThread().interrupt();
            assertThrows(MillraceException.BufferFull.class, () -> topic.publish(EVENT));
            assertTrue(Thread.interrupted());
            take().answer(ACCEPTED);
        }
    }

    @Test
    public void whatIsNotJsonNeverEntersABatch() {
        try (Client client = builder().build()) {
            for (String text : List.of("", "{a: 1}", "1 2", "NaN")) {
                assertThrows(IllegalArgumentException.class, () -> Event.rawJson(text));
            }
            var data = new JsonObject();
            data.add("total", new JsonPrimitive(Double.NaN));
            Topic topic = client.topic("t");
            assertThrows(IllegalArgumentException.class,
                () -> topic.publish(Event.json(data).build()));
            assertThrows(IllegalArgumentException.class,
                () -> topic.publish(Event.text("\ud800").build()));
        }
    }

    @Test
    public void theHookCarriesATraceToAHandlerWhoseErrorIsANack() throws Exception {
        var seen = new LinkedBlockingQueue<String>();
        Tracing tracing = new Tracing() {
            @Override
            public Consumer<Throwable> send(String to, String id, BiConsumer<String, String> set) {
                set.accept("traceparent", "trace-of-" + to);
                return failure -> seen.add("ended with " + failure);
            }

            @Override
            public void process(String queue, Message message, Handler handler) throws Exception {
                seen.add(message.attribute("traceparent").orElseThrow());
                handler.handle(message);
            }
        };
        try (Client client = builder().tracing(tracing).build()) {
            client.topic("t").publish(EVENT);
            Call publish = take();
            publish.answer(ACCEPTED);
            assertEquals("ended with null", seen.take());

            Worker worker = client.queue("q").worker(message -> {
                throw new StackOverflowError("deep");
            }).lease(Duration.ofHours(1)).start();
            String event = publish.body().substring(1, publish.body().length() - 1);
            take().answer("{'messages':[{'receipt':'r','sequence':1,'event':" + event + "}]}");
            assertEquals("trace-of-t", seen.take());
            Call nack = take();
            worker.stop();
            nack.answer("{'failed':[]}");
            worker.await();
            assertTrue(nack.body(), nack.body().contains("StackOverflowError: deep"));
        }
    }

    @Test
    public void anUnpairedSurrogateIsRefusedEverywhere() {
        String bad = "a\ud800";
        try (Client client = builder().build()) {
            for (var event : List.of(Event.empty().id(bad), Event.empty().key(bad),
                    Event.empty().extension("a", bad), Event.empty().extension(bad, 1))) {
                assertThrows(IllegalArgumentException.class,
                    () -> client.topic("t").publish(event.build()));
            }
            assertThrows(IllegalArgumentException.class,
                () -> Request.builder("GET", "/").query("key", bad));
        }
    }

    @Test
    public void dataIsExactAndJsonAlsoIfItCameAsBytes() throws Exception {
        String exact = "{'a': ['\\\\', '\\'}:,'], 'n': 184467440737095516160}";
        try (Client client = builder().build()) {
            var received = client.queue("q").receive(2, Duration.ZERO);
            take().answer("{'messages':[{'receipt':'a','event':{'data':" + exact + "}},"
                + "{'receipt':'b','event':{'datacontenttype':'application/json',"
                + "'data_base64':'eyJ0b3RhbCI6NDB9'}}]}");
            assertEquals(exact.replace('\'', '"'), received.join().get(0).text());
            Message bytes = received.join().get(1);
            assertEquals(40, bytes.data(JsonObject.class).get("total").getAsInt());
            assertEquals("{\"total\":40}", bytes.data().toString());
        }
    }

    /** A program whose handler ends the JVM. */
    public static final class Exiting {
        public static void main(String[] args) throws InterruptedException {
            Client.builder().urls(args[0]).timeout(Duration.ofMinutes(5))
                .requestTimeout(Duration.ofSeconds(100)).build().queue("q")
                .worker(message -> System.exit(3)).lease(Duration.ofHours(1)).run();
        }
    }

    @Test
    public void anExitInAHandlerIsANack() throws Exception {
        Process process = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            Exiting.class.getName(), "http://127.0.0.1:" + server.getLocalPort()).start();
        try {
            take().answer("{'messages':[{'receipt':'r','event':{}}]}");
            Call nack = take();
            nack.answer("{'failed':[]}");
            assertTrue(nack.body(), nack.body().contains("the handler called exit"));
            assertEquals(3, process.waitFor());
        } finally {
            process.destroyForcibly();
        }
    }

    @Test
    public void callsWaitForRoomInTurn() throws Exception {
        try (Client client = builder().bufferBytes(10_000).build()) {
            MessageQueue queue = client.queue("q");
            queue.send(EVENT);
            Call first = take();
            for (Event event : List.of(Event.text("large".repeat(4000)).build(), EVENT)) {
                var thread = new Thread(() -> queue.send(event));
                thread.start();
                while (thread.isAlive() && !(LockSupport.getBlocker(thread) instanceof Condition)) {
                    Thread.sleep(10);
                }
            }
            first.answer(ACCEPTED);
            Call second = take();
            second.answer(ACCEPTED);
            take().answer(ACCEPTED);
            assertTrue(second.body().contains("large"));
        }
    }

    @Test
    public void aWorkerIsConnectedWhileItsFirstPollWaits() throws Exception {
        try (Client client = builder().build()) {
            Worker worker = client.queue("q").worker(message -> { }).start();
            Call poll = take();
            assertTrue(poll.body(), poll.body().contains("\"wait_seconds\":10"));
            assertTrue(worker.isConnected());
            client.close(Duration.ZERO);
        }
    }

    @Test
    public void untilEmptyPausesWhileReadyMessagesAreHeldBack() throws Exception {
        try (Client client = builder().build()) {
            long began = System.nanoTime();
            Worker worker = client.queue("q").worker(message -> { }).untilEmpty(true)
                .lease(Duration.ofHours(1)).start();
            for (int ready = 2; ready >= 0; ready--) {
                take().answer("{'messages':[]}");
                Call look = take();
                assertEquals("GET /v1/queues/q HTTP/1.1", look.start());
                look.answer("{'counters':{'ready':" + ready + ",'delayed':1,'leased':1}}");
            }
            worker.await();
            assertTrue(System.nanoTime() - began >= Duration.ofSeconds(1).toNanos());
        }
    }

    @Test
    public void aHandlerCannotCloseItsClientOrWorker() throws Exception {
        try (Client client = builder().build()) {
            var worker = new CompletableFuture<Worker>();
            worker.complete(client.queue("q").worker(message -> {
                worker.join().stop();
                assertThrows(IllegalStateException.class, client::close);
                assertThrows(IllegalStateException.class, worker.join()::close);
                throw new RejectException("both refused");
            }).lease(Duration.ofHours(1)).start());
            take().answer("{'messages':[{'receipt':'r','event':{}}]}");
            Call reject = take();
            reject.answer("{'failed':[]}");
            assertTrue(reject.body(), reject.body().contains("both refused"));
        }
    }
}
