package millrace;

import java.lang.System.Logger.Level;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;

/** A shutdown hook that warns of the buffered events for which nothing waits. */
final class ExitWatch {
    /** Weak, so that a client that nobody closes can still be freed. */
    private static final Set<Calls> WATCHED = Collections.newSetFromMap(new WeakHashMap<>());
    /** Exists only while a client is watched, since it keeps the library's class loader alive. */
    private static Thread hook;

    private ExitWatch() { }

    static synchronized void add(Calls calls) {
        WATCHED.add(calls);
        if (hook == null) {
            hook = new Thread(ExitWatch::warn, "millrace-exit");
            try {
                Runtime.getRuntime().addShutdownHook(hook);
            } catch (IllegalStateException e) {
                // The shutdown has begun.
            }
        }
    }

    static synchronized void remove(Calls calls) {
        WATCHED.remove(calls);
        if (hook != null && WATCHED.isEmpty()) {
            try {
                Runtime.getRuntime().removeShutdownHook(hook);
            } catch (IllegalStateException e) {
                // The shutdown has begun.
            }
            hook = null;
        }
    }

    private static synchronized List<Calls> watched() {
        return List.copyOf(WATCHED);
    }

    private static void warn() {
        // In this time, most events get their result, and another hook may begin to wait for them.
        double deadline = Time.now() + Calls.SILENT_SECONDS;
        for (Calls calls : watched()) {
            int pending = calls.awaitEvents(deadline);
            if (pending > 0 && watched().contains(calls)) {
                Log.write(Level.WARNING,
                    "the exit may lose " + pending + " buffered events; close the client first");
            }
        }
    }
}
