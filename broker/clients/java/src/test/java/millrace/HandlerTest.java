package millrace;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;
import static org.junit.Assume.assumeNotNull;

import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;
import millrace.Worker.Counts;
import org.junit.After;
import org.junit.Before;
import org.junit.Rule;
import org.junit.Test;
import org.junit.rules.Timeout;

/** What Java's handlers begin, return and throw, against the broker in {@code MILLRACE_SERVER}. */
public class HandlerTest {
    private static final Event EVENT = Event.text("x").build();
    private static final Counts ACKED = new Counts(1, 0, 0);
    private static final Counts NACKED = new Counts(0, 1, 0);
    private static final Counts REJECTED = new Counts(0, 0, 1);

    @Rule
    public final Timeout patience = Timeout.seconds(120);
    private Client client;
    private MessageQueue queue;
    private Topic missing;

    @Before
    public void createQueue() {
        assumeNotNull(System.getenv("MILLRACE_BIN"), System.getenv("MILLRACE_SERVER"));
        client = Client.create();
        queue = client.queue("java-" + UUID.randomUUID());
        missing = client.topic(queue.name());
        client.request(Request.builder("PUT", "/v1/queues/" + queue.name())
            .json(Map.of("retry_seconds", List.of(600))).build()).join();
    }

    @After
    public void closeClient() {
        if (client != null) {
            client.close();
        }
    }

    private Counts handleOne(Handler handler) throws InterruptedException {
        queue.send(EVENT).join();
        Worker worker = queue.worker(handler).untilEmpty(true).onError((e, m) -> { }).start();
        worker.await();
        return worker.counts();
    }

    /** Its token holds all requests back until the latch opens. */
    private static Client heldBackUntil(CountDownLatch latch) {
        return Client.builder().token(() -> {
            latch.await();
            return System.getenv("MILLRACE_TOKEN");
        }).build();
    }

    private static void timeOut(CompletableFuture<?> sent) {
        assertThrows(TimeoutException.class, () -> sent.get(1, TimeUnit.MILLISECONDS));
    }

    private void assertAckedBeforeItsSend(Consumer<CompletableFuture<?>> wait, boolean acksItself)
            throws InterruptedException {
        var acked = new CountDownLatch(1);
        try (Client other = heldBackUntil(acked)) {
            try {
                assertEquals(ACKED, handleOne(message -> {
                    wait.accept(other.topic(queue.name()).publish(EVENT));
                    if (acksItself) {
                        queue.ack(List.of(message.receipt())).join();
                    }
                }));
                assertEquals(1, other.flush(Duration.ZERO).pending());
            } finally {
                acked.countDown();
            }
        }
    }

    @Test
    public void anAckDoesNotWaitForASendWhoseWaitHasTimedOut() throws Exception {
        assertAckedBeforeItsSend(HandlerTest::timeOut, false);
        assertAckedBeforeItsSend(HandlerTest::timeOut, true);

        assertAckedBeforeItsSend(sent -> assertThrows(
            CompletionException.class, sent.orTimeout(1, TimeUnit.MILLISECONDS)::join), false);
        assertAckedBeforeItsSend(
            sent -> sent.completeOnTimeout(null, 1, TimeUnit.MILLISECONDS).join(), false);
    }

    @Test
    public void aFailureAfterAWaitHasTimedOutIsTheApplications() throws Exception {
        var timedOut = new CountDownLatch(1);
        try (Client other = heldBackUntil(timedOut)) {
            assertEquals(ACKED, handleOne(message -> {
                timeOut(other.topic(queue.name()).publish(EVENT));
                timedOut.countDown();
                assertEquals(1, other.flush(Duration.ofMinutes(1)).failed());
            }));
        }
    }

    @Test
    public void anIgnoredFailureFailsTheHandlerThroughAnyClient() throws Exception {
        try (Client other = Client.create()) {
            assertEquals(NACKED, handleOne(message -> other.topic(queue.name()).publish(EVENT)));
        }

        Request change = Request.builder("POST", "/v1/queues/" + queue.name() + "/none").build();
        assertEquals(NACKED, handleOne(message -> client.request(change)));
    }

    @Test
    public void neitherAFlushNorAnInterruptHidesAFailure() throws Exception {
        assertEquals(NACKED, handleOne(message -> {
            missing.publish(EVENT);
            client.flush(Duration.ofMinutes(1));
        }));

        assertEquals(NACKED, handleOne(message -> {
            missing.publish(EVENT);
            Thread.currentThread().interrupt();
        }));
    }

    @Test
    public void aFailureThatWasLookedAtIsTheApplications() throws Exception {
        assertEquals(ACKED, handleOne(message -> missing.publish(EVENT).exceptionally(e -> null)));

        assertEquals(ACKED, handleOne(message -> {
            var sent = missing.publish(EVENT);
            client.flush();
            assertTrue(sent.isCompletedExceptionally());
        }));
    }

    @Test
    public void aFailureThatWasCaughtThroughAllOfIsTheApplications() throws Exception {
        var combined = new CountDownLatch(1);
        try (Client other = heldBackUntil(combined)) {
            assertEquals(ACKED, handleOne(message -> {
                var all = CompletableFuture.allOf(other.topic(queue.name()).publish(EVENT));
                combined.countDown();
                all.exceptionally(error -> null).join();
            }));
        }
    }

    @Test
    public void anAwaitedFutureGivesTheVerdict() throws Exception {
        var executor = ForkJoinPool.commonPool();
        assertEquals(ACKED, handleOne(Handler.awaiting(message -> executor.submit(() -> 1))));

        assertEquals(REJECTED, handleOne(Handler.awaiting(message ->
            CompletableFuture.runAsync(() -> {
                throw new RejectException("bad");
            }))));

        assertEquals(NACKED,
            handleOne(Handler.awaiting(message -> executor.submit(() -> missing.publish(EVENT)))));
    }

    @Test
    public void aVerdictCountsOnlyInsideErrorsThatAddNothing() throws Exception {
        var reject = new RejectException("bad");
        assertEquals(REJECTED, handleOne(message -> {
            var reflected = new InvocationTargetException(reject);
            throw new RuntimeException(new ExecutionException(reflected));
        }));

        assertEquals(NACKED, handleOne(message -> {
            throw new RuntimeException("the import failed", reject);
        }));
    }

    @Test
    public void aVerdictFromAnotherThreadStands() throws Exception {
        assertEquals(REJECTED, handleOne(message -> CompletableFuture
            .runAsync(() -> queue.reject(List.of(message.receipt()), "bad").join()).join()));
    }

    /** Exits while a handler is about to fail, and while another client has a buffered event. */
    public static final class Exit {
        public static void main(String[] args) throws InterruptedException {
            Client.builder().token(() -> "").build().queue(args[0]).send(EVENT);

            Client.create().queue(args[0]).worker(message -> {
                new Thread(() -> System.exit(0)).start();
                while (java.util.logging.Logger.getLogger("").getHandlers().length > 0) {
                    Thread.sleep(10);
                }
                throw new IllegalStateException("the pool is closed");
            }).run();
        }
    }

    @Test
    public void warningsDuringAShutdownReachStandardError() throws Exception {
        queue.send(EVENT).join();
        Process process = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
            "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
            Exit.class.getName(), queue.name()).start();

        try {
            var log = new String(process.getErrorStream().readAllBytes(), StandardCharsets.UTF_8);
            assertTrue(log, log.contains("the pool is closed"));
            assertTrue(log, log.contains("the exit may lose 1 buffered events"));
        } finally {
            process.destroyForcibly();
        }
    }
}
