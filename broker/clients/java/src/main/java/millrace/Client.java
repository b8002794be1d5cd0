package millrace;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import javax.net.ssl.SSLContext;
import millrace.MillraceException.Closed;
import millrace.MillraceException.OutcomeUnknown;
import millrace.Transport.Token;

/** A connection to a broker, for any number of threads. */
public final class Client implements AutoCloseable {
    final Transport transport;
    final Calls calls;
    final Producer producer;
    final Tracing tracing;
    private final Set<Worker> workers = new HashSet<>();
    private boolean isClosing;

    private Client(Transport.Settings settings, Builder options) {
        tracing = options.tracing;
        calls = new Calls(options.executor);
        transport = new Transport(settings);
        producer = new Producer(transport, calls, tracing, options.bufferBytes);
        ExitWatch.add(calls);
    }

    /** A client with the defaults, which come from the variables of the CLI. */
    public static Client create() {
        return builder().build();
    }

    /** Begins a client. */
    public static Builder builder() {
        return new Builder();
    }

    /** Names a topic, without a request. */
    public Topic topic(String name) {
        return new Topic(producer, name);
    }

    /** Names a queue, without a request. */
    public MessageQueue queue(String name) {
        return new MessageQueue(this, name);
    }

    /**
     * Calls any route. An error response fails the future. All attempts of a POST have the same
     * {@code Idempotency-Key}. Only a read can be cancelled.
     */
    public CompletableFuture<Response> request(Request request) {
        var headers = new HashMap<>(request.headers);
        if (request.method.equals("POST")) {
            headers.putIfAbsent("idempotency-key", UUID.randomUUID().toString());
        }
        var keyed = new Request(
            request.method, request.path, headers, request.body, request.isIdempotent);
        double wait = request.waitSeconds;
        var retries = new Retries(deadline() + wait, !request.isRead());
        var attempts =
            new Exchange.Call(keyed, new Patience(transport.settings.requestTimeout(), wait));
        Callable<Response> call = () -> {
            while (true) {
                try {
                    return transport.attempt(attempts).checked();
                } catch (MillraceException error) {
                    if (error.inDoubt && !request.isIdempotent) {
                        throw new OutcomeUnknown(error);
                    }
                    retries.after(error);
                }
            }
        };
        return request.isRead() ? calls.read(call, wait > 0, true)
            : calls.change(call, wait > 0).handOver(true);
    }

    /** Waits until the events and changes submitted so far have their results. */
    public void flush() throws InterruptedException {
        calls.flush();
    }

    /** Like {@link #flush()}, for at most the limit. Events that are pending then go on. */
    public Report flush(Duration limit) throws InterruptedException {
        return calls.flush(Time.now() + Time.seconds(limit, "limit"));
    }

    /** Stops the workers, waits for them and for all events and changes, and ends the reads. */
    @Override
    public void close() {
        closeBy(Time.NEVER);
    }

    /**
     * Like {@link #close()}, for at most the limit. Handlers are cancelled after half of it. At its
     * end, pending events fail with {@link Closed}, or {@link OutcomeUnknown} if they were sent.
     */
    public Report close(Duration limit) {
        return calls.report(closeBy(Time.now() + Time.seconds(limit, "limit")));
    }

    /** Returns how many events were pending at the deadline. */
    private int closeBy(double deadline) {
        List<Worker> running;
        synchronized (workers) {
            workers.forEach(worker -> worker.pool.refuseHandler());
            isClosing = true;
            running = List.copyOf(workers);
        }
        ExitWatch.remove(calls);

        running.forEach(Worker::stop);
        // The other half is for releasing the messages, and for the buffered events.
        running.forEach(worker -> worker.pool.stop(Math.max(0, deadline - Time.now()) / 2));
        for (Worker worker : running) {
            if (deadline == Time.NEVER) {
                worker.close();
            } else {
                worker.end.await(deadline);
                worker.pool.end();
            }
        }
        calls.drain(deadline);
        producer.close();
        transport.close();
        return calls.close();
    }

    /** When a call that begins now stops retrying. */
    double deadline() {
        return Time.now() + transport.settings.timeout();
    }

    /** Tells the workers of a queue that the application settles these messages itself. */
    void announceVerdict(String path, Settlement how, List<String> receipts) {
        List<Pool> pools;
        synchronized (workers) {
            pools = workers.stream().map(worker -> worker.pool)
                .filter(pool -> pool.leases.path().equals(path)).toList();
        }
        pools.forEach(pool -> pool.takeOwnVerdict(how, new HashSet<>(receipts)));
    }

    void start(Worker worker) {
        synchronized (workers) {
            if (isClosing) {
                throw new Closed();
            }
            calls.threads.execute(() -> {
                worker.end.finish(null, worker.pool.run());
                synchronized (workers) {
                    workers.remove(worker);
                    Shutdown.WORKERS.remove(worker);
                }
            });
            workers.add(worker);
            Shutdown.WORKERS.add(worker);
        }
    }

    /** The options of a client. */
    public static final class Builder {
        private List<String> urls =
            List.of(variable("SERVER").orElse("http://127.0.0.1:7440").split(","));
        private Token token = variable("TOKEN_FILE")
            .map(file -> new Token(null, () -> Files.readString(Path.of(file))))
            .orElse(new Token(variable("TOKEN").orElse(null), null));
        private Path ca = variable("CA").map(Path::of).orElse(null);
        private Path cert = variable("CERT").map(Path::of).orElse(null);
        private Path key;
        private String account = variable("ACCOUNT").orElse(null);
        private SSLContext tls;
        private double timeout = 60;
        private double requestTimeout = 10;
        private long bufferBytes = 32 << 20;
        private boolean followLeader = true;
        private Tracing tracing = new Tracing() { };
        private Codec codec = Codec.standard();
        private Executor executor;

        private Builder() { }

        /** The nodes. By default {@code $MILLRACE_SERVER}, or the local broker. */
        public Builder urls(String... nodes) {
            return urls(List.of(nodes));
        }

        /** Like {@link #urls(String...)}. */
        public Builder urls(List<String> nodes) {
            urls = List.copyOf(nodes);
            return this;
        }

        /** By default the content of {@code $MILLRACE_TOKEN_FILE}, or {@code $MILLRACE_TOKEN}. */
        public Builder token(String value) {
            token = new Token(Objects.requireNonNull(value), null);
            return this;
        }

        /** A function that is called for each request, possibly on several threads at once. */
        public Builder token(Callable<String> source) {
            token = new Token(null, Objects.requireNonNull(source));
            return this;
        }

        /** A PEM file with the authority to trust. By default {@code $MILLRACE_CA}. */
        public Builder ca(Path file) {
            ca = file;
            return this;
        }

        /** A PEM file with a certificate and its PKCS #8 key. By default {@code $MILLRACE_CERT}. */
        public Builder cert(Path file) {
            cert = file;
            return this;
        }

        /** A PEM file with the PKCS #8 key, if that is not in the file of {@link #cert}. */
        public Builder key(Path file) {
            key = file;
            return this;
        }

        /** Replaces {@link #ca}, {@link #cert} and {@link #key}, for example to use a key store. */
        public Builder sslContext(SSLContext context) {
            tls = context;
            return this;
        }

        /** The account to work in. By default {@code $MILLRACE_ACCOUNT}. */
        public Builder account(String name) {
            account = name;
            return this;
        }

        /** How long a call is retried: 60 s. Keep it well below {@code deduplication_seconds}. */
        public Builder timeout(Duration value) {
            timeout = Time.positive(value, "timeout");
            return this;
        }

        /** How long a node may be silent: 10 s, and at most a third of {@link #timeout}. */
        public Builder requestTimeout(Duration value) {
            requestTimeout = Time.positive(value, "requestTimeout");
            return this;
        }

        /** Bounds the events that have no result yet, counting 2 KiB more for each: 32 MiB. */
        public Builder bufferBytes(long value) {
            if (value <= 0) {
                throw new IllegalArgumentException("bufferBytes must be positive");
            }
            bufferBytes = value;
            return this;
        }

        /** Whether requests for a topic or queue go to the URL of the node that leads it: true. */
        public Builder followLeader(boolean value) {
            followLeader = value;
            return this;
        }

        /** Creates the spans of events and handlers. */
        public Builder tracing(Tracing hook) {
            tracing = Objects.requireNonNull(hook);
            return this;
        }

        /** Encodes the data of {@link Event#of}, and decodes that of messages. */
        public Builder codec(Codec value) {
            codec = Objects.requireNonNull(value);
            return this;
        }

        /**
         * Completes the futures, and so runs their callbacks, instead of the client's own threads.
         * It must not run a task on the thread that submits it. The client never shuts it down.
         */
        public Builder executor(Executor value) {
            executor = Objects.requireNonNull(value);
            return this;
        }

        /** Checks the URLs and the proxy, and loads the certificates. Sends no request. */
        public Client build() {
            List<Address> nodes = Address.ofNodes(urls);
            if (account != null && !Transport.VISIBLE_ASCII.matcher(account).matches()) {
                throw new IllegalArgumentException("an account has only visible ASCII characters");
            }
            boolean isTls = nodes.get(0).isTls();
            var settings = new Transport.Settings(nodes, token, account,
                tls != null ? new Tls(tls) : isTls ? new Tls(ca, cert, key) : Tls.unused(),
                new Proxies(System::getenv, isTls), codec, timeout,
                Math.min(requestTimeout, timeout / 3), followLeader);
            return new Client(settings, this);
        }

        private static Optional<String> variable(String name) {
            return Optional.ofNullable(System.getenv("MILLRACE_" + name))
                .filter(value -> !value.isEmpty());
        }
    }
}
