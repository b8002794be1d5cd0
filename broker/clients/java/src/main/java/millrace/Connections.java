package millrace;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLContext;

/** The idle connections of a client. */
final class Connections {
    /** Below the broker's 75 s, so that no request meets a connection that is closing. */
    private static final double IDLE_SECONDS = 50;

    /** Oldest first. */
    private final Map<Address, Deque<Connection>> idle = new HashMap<>();
    private final Executor background;
    private boolean isExpiring;
    private volatile boolean isClosed;

    Connections(Executor background) {
        this.background = background;
    }

    /** The most recently used connection that is still good and has this context, or null. */
    synchronized Connection take(Address node, SSLContext tls) {
        Deque<Connection> kept = idle.get(node);
        while (kept != null && !kept.isEmpty()) {
            Connection it = kept.removeLast();
            if (it.tls == tls && Time.now() < it.idleSince + IDLE_SECONDS && it.tcp.isQuiet()) {
                return it;
            }
            it.close();
        }
        return null;
    }

    synchronized void keep(Connection connection) {
        if (isClosed) {
            connection.close();
            return;
        }
        connection.idleSince = Time.now();
        idle.computeIfAbsent(connection.node, node -> new ArrayDeque<>()).add(connection);
        if (!isExpiring) {
            background.execute(this::expire);
            isExpiring = true;
        }
    }

    boolean isClosed() {
        return isClosed;
    }

    synchronized void close() {
        isClosed = true;
        closeIdleBefore(Time.NEVER);
    }

    /** Runs while there are idle connections, so that a client that is never closed leaks none. */
    private synchronized void expire() {
        try {
            while (!idle.isEmpty()) {
                TimeUnit.SECONDS.timedWait(this, 10);
                closeIdleBefore(Time.now() - IDLE_SECONDS);
            }
        } catch (InterruptedException e) {
            // The client is closed.
        }
        isExpiring = false;
    }

    private void closeIdleBefore(double time) {
        for (Deque<Connection> kept : idle.values()) {
            while (!kept.isEmpty() && kept.getFirst().idleSince < time) {
                kept.removeFirst().close();
            }
        }
        idle.values().removeIf(Deque::isEmpty);
    }
}
