package millrace;

import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** The one shutdown hook, which exists during any {@code run} and stops all workers together. */
final class Shutdown {
    static final Set<Worker> WORKERS = ConcurrentHashMap.newKeySet();
    /** The client of each {@code run}, whose worker may have ended before the hook looks. */
    private static final List<Client> RUNS = new ArrayList<>();
    private static Thread hook;

    private Shutdown() { }

    /** Whether the JVM is shutting down. It tells that only by refusing to change its hooks. */
    static boolean hasBegun() {
        try {
            Runtime.getRuntime().removeShutdownHook(new Thread());
            return false;
        } catch (IllegalStateException e) {
            return true;
        }
    }

    static synchronized void enter(Client client) {
        if (RUNS.isEmpty()) {
            hook = new Thread(Shutdown::stopAll, "millrace-shutdown");
            Runtime.getRuntime().addShutdownHook(hook);
        }
        RUNS.add(client);
    }

    static synchronized void leave(Client client) {
        if (RUNS.remove(client) && RUNS.isEmpty()) {
            try {
                Runtime.getRuntime().removeShutdownHook(hook);
            } catch (IllegalStateException e) {
                // The shutdown has begun.
            }
            hook = null;
        }
    }

    private static void stopAll() {
        Set<Client> clients;
        synchronized (Shutdown.class) {
            clients = new LinkedHashSet<>(RUNS);
        }
        List<Worker> workers = List.copyOf(WORKERS);
        workers.forEach(worker -> clients.add(worker.client));
        clients.forEach(client -> ExitWatch.remove(client.calls));

        workers.forEach(Worker::stop);
        workers.forEach(Worker::close);
        for (Client client : clients) {
            int waiting = client.calls.awaitEvents(Time.now() + Calls.SILENT_SECONDS);
            if (waiting > 0) {
                // Not in the log, since any logging may have ended in a hook of its own.
                System.err.println("millrace: exit is waiting for " + waiting + " buffered events");
            }
            Time.uninterruptibly(client::flush);
        }
    }
}
