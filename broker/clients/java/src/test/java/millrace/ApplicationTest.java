package millrace;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertSame;
import static org.junit.Assert.assertTrue;
import static org.junit.Assume.assumeNotNull;

import java.net.URL;
import java.net.URLClassLoader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.Before;
import org.junit.Rule;
import org.junit.Test;
import org.junit.rules.Timeout;

/** Threads, executors and signals, against the broker in {@code MILLRACE_SERVER}. */
public class ApplicationTest {
    private static final Event EVENT = Event.text("x").build();

    @Rule
    public final Timeout patience = Timeout.seconds(120);

    @Before
    public void requireBroker() {
        assumeNotNull(System.getenv("MILLRACE_BIN"), System.getenv("MILLRACE_SERVER"));
    }

    private static MessageQueue newQueue(Client client) {
        String name = "java-" + UUID.randomUUID();
        client.request(Request.builder("PUT", "/v1/queues/" + name)
            .json(Map.of("retry_seconds", List.of(600))).build()).join();
        return client.queue(name);
    }

    @Test
    public void callbacksThatWaitForSendsShareABoundedPool() {
        Set<Thread> threads = ConcurrentHashMap.newKeySet();
        try (Client client = Client.create()) {
            MessageQueue queue = newQueue(client);
            var chains = new ArrayList<CompletableFuture<?>>();
            for (int count = 0; count < 1000; count++) {
                chains.add(queue.send(EVENT).thenRun(() -> {
                    threads.add(Thread.currentThread());
                    queue.send(EVENT).thenApply(Accepted::id).join();
                }));
            }
            chains.forEach(CompletableFuture::join);
        }
        assertTrue("" + threads.size(), threads.size() < 200);
    }

    @Test
    public void theApplicationsExecutorCompletesFuturesButAJoinNeedsNone() throws Exception {
        var tasks = new LinkedBlockingQueue<Runnable>();
        Client client = Client.builder().executor(tasks::add).build();
        MessageQueue queue = newQueue(client);
        tasks.take().run();
        var thread = queue.send(EVENT).thenApply(accepted -> Thread.currentThread());
        Runnable completion = tasks.take();
        assertFalse(thread.isDone());
        completion.run();
        assertSame(Thread.currentThread(), thread.join());
        client.close();
    }

    @Test
    public void callbacksHaveTheApplicationsClassLoader() throws Exception {
        var loader = new URLClassLoader(new URL[0]);
        Thread.currentThread().setContextClassLoader(loader);
        try (Client client = Client.create()) {
            MessageQueue queue = newQueue(client);
            var seen = new LinkedBlockingQueue<ClassLoader>();
            queue.receive(1, Duration.ofSeconds(20))
                .thenRun(() -> seen.add(Thread.currentThread().getContextClassLoader()));
            queue.send(EVENT);
            assertSame(loader, seen.take());
        }
    }

    @Test
    public void allThreadsEndWithTheClient() throws Exception {
        Set<Thread> before = Thread.getAllStackTraces().keySet();
        Set<Thread> started;
        try (Client client = Client.create()) {
            MessageQueue queue = newQueue(client);
            queue.send(EVENT).join();
            queue.worker(message -> { }).untilEmpty(true).run();
            started = new HashSet<>(Thread.getAllStackTraces().keySet());
        }
        started.removeAll(before);
        assertFalse(started.isEmpty());
        for (Thread thread : started) {
            thread.join();
        }
    }

    @Test
    public void aRejectThroughJoinCountsAndAFailingHookChangesNoVerdict() throws Exception {
        var errors = new AtomicInteger();
        try (Client client = Client.create()) {
            MessageQueue queue = newQueue(client);
            queue.send(Event.text("reject").build());
            queue.send(Event.text("fail").build()).join();
            queue.worker(message -> CompletableFuture.failedFuture(message.text().equals("reject")
                    ? new RejectException("bad") : new IllegalStateException()).join())
                .onError((error, message) -> {
                    errors.incrementAndGet();
                    throw new IllegalStateException("the hook fails");
                }).untilEmpty(true).run();
            var counters = client
                .request(Request.builder("GET", "/v1/queues/" + queue.name()).build())
                .join().json().getAsJsonObject().getAsJsonObject("counters");
            assertEquals(List.of(1, 1, 0), List.of(errors.get(),
                counters.get("delayed").getAsInt(), counters.get("leased").getAsInt()));
        }
    }

    @Test
    public void aCloseWithALimitGivesUpOnAHandler() throws Exception {
        Client client = Client.create();
        MessageQueue queue = newQueue(client);
        var gate = new Semaphore(0);
        var handled = new CompletableFuture<Message>();
        queue.send(EVENT);
        Worker worker = queue.worker(message -> {
            handled.complete(message);
            gate.acquireUninterruptibly();
        }).grace(Duration.ofHours(1)).start();
        Message message = handled.join();
        client.close(Duration.ofMillis(100));
        worker.await();
        assertTrue(message.isCancelled());
        gate.release();
    }

    /** Starts a worker whose handler outlasts the worker that another client runs. */
    public static final class TwoWorkers {
        public static void main(String[] args) throws InterruptedException {
            var began = new CountDownLatch(1);
            var otherEnded = new CountDownLatch(1);
            Client.create().queue(args[0]).worker(message -> {
                began.countDown();
                otherEnded.await();
                Thread.sleep(1000);
                System.out.println("finished");
            }).start();
            began.await();
            Client.create().queue(args[0]).worker(message -> System.out.println("ready")).run();
            otherEnded.countDown();
        }
    }

    @Test
    public void aSignalGivesAllWorkersTheirGrace() throws Exception {
        try (Client client = Client.create()) {
            MessageQueue queue = newQueue(client);
            queue.send(EVENT);
            queue.send(EVENT).join();
            Process process = new ProcessBuilder(System.getProperty("java.home") + "/bin/java",
                "-XX:TieredStopAtLevel=1", "-cp", System.getProperty("java.class.path"),
                TwoWorkers.class.getName(), queue.name()).start();
            try {
                assertEquals("ready", process.inputReader().readLine());
                process.toHandle().destroy();
                assertEquals("finished", process.inputReader().readLine());
                process.waitFor();
            } finally {
                process.destroyForcibly();
            }
        }
    }
}
