package millrace;

import java.net.http.HttpClient;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import javax.net.ssl.SSLContext;
import millrace.MillraceException.Closed;

/** The JDK's HTTP client for the current certificates, and earlier ones that are still in use. */
final class HttpClients {
    private static final int EXECUTOR_THREADS = 4;

    final Proxies proxies;
    /**
     * For the blocking {@code send}. {@code sendAsync} completes on the common pool, where the
     * application's tasks could hold it up.
     */
    final ExecutorService senders = Threads.growing("send", true);
    /** The JDK's own has no bound, and keeps idle threads for a minute. */
    private final Executor executor = Threads.bounded("http", EXECUTOR_THREADS, true);
    private Shared current;

    /** An HTTP client that ends with its last user. Being the current one counts as a use. */
    final class Shared {
        final HttpClient http;
        private final SSLContext tls;
        private final Thread[] threads;
        private int users = 1;
        private boolean isRetired;

        private Shared(HttpClient http, SSLContext tls, Thread[] threads) {
            this.http = http;
            this.tls = tls;
            this.threads = threads;
        }

        void release() {
            synchronized (HttpClients.this) {
                if (--users > 0) {
                    return;
                }
            }
            try {
                HttpClient.class.getMethod("shutdownNow").invoke(http);
            } catch (ReflectiveOperationException e) {
                // Before Java 21, an interrupt of its selector thread has the same effect.
                Arrays.stream(threads).forEach(Thread::interrupt);
            }
        }
    }

    HttpClients(Proxies proxies, SSLContext tls) {
        this.proxies = proxies;
        current = build(tls);
    }

    /** The caller must release it. */
    synchronized Shared acquire(SSLContext tls) {
        if (isClosed()) {
            throw new Closed();
        }
        if (current.tls != tls || current.isRetired) {
            Shared previous = current;
            current = build(tls);
            previous.release();
        }
        current.users++;
        return current;
    }

    /** Gives later requests a new HTTP client, since the JDK's cannot drop its idle connections. */
    synchronized void retire(Shared client) {
        client.isRetired = true;
    }

    boolean isClosed() {
        return senders.isShutdown();
    }

    /** Requests on their way go on until their threads are interrupted. */
    synchronized void close() {
        if (!isClosed()) {
            senders.shutdown();
            current.release();
        }
    }

    /** The selector thread joins the group of the thread that builds, and so can be found. */
    @SuppressWarnings("removal")
    private Shared build(SSLContext tls) {
        var builder = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1)
            .executor(executor).sslContext(tls);
        if (proxies.isConfigured) {
            builder.proxy(proxies);
        }
        var group = new ThreadGroup("millrace-http");
        // Before Java 19, only such a group is freed with its last thread.
        group.setDaemon(true);
        try {
            return CompletableFuture.supplyAsync(() -> {
                HttpClient http = builder.build();
                var threads = new Thread[group.activeCount()];
                return new Shared(http, tls, Arrays.copyOf(threads, group.enumerate(threads)));
            }, task -> new Thread(group, task, "millrace-http").start()).join();
        } catch (CompletionException e) {
            throw e.getCause() instanceof RuntimeException cause ? cause : e;
        }
    }
}
