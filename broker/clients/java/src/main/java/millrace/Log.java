package millrace;

import java.lang.System.Logger;
import java.lang.System.LoggerFinder;
import java.util.LinkedHashMap;
import java.util.Map;

/** Warnings, each at most once in a while, so that an outage does not flood the log. */
final class Log {
    private static final Logger LOGGER = System.getLogger("millrace");
    private static final double QUIET_SECONDS = 10;
    private static final int CAUSES_MAX = 1000;
    private static final int CAUSE_LENGTH_MAX = 300;

    /** The least recently seen first. */
    private final Map<String, Quiet> recent = new LinkedHashMap<>();

    private record Quiet(double until, long skipped) { }

    /** A class of its own, which is not loaded where the module {@code java.logging} is absent. */
    private static final class JdkLogging {
        static boolean hasHandlers() {
            var logger = java.util.logging.Logger.getLogger(LOGGER.getName());
            while (logger != null && logger.getHandlers().length == 0) {
                logger = logger.getUseParentHandlers() ? logger.getParent() : null;
            }
            return logger != null;
        }
    }

    static void write(Logger.Level level, String text) {
        write(level, text, null);
    }

    private static void write(Logger.Level level, String text, Throwable trace) {
        LOGGER.log(level, text, trace);

        // Asked afterwards, so that a race repeats a line instead of losing it.
        if (level.getSeverity() >= Logger.Level.WARNING.getSeverity() && hasLoggingEnded()) {
            System.err.println("millrace: " + text);
            if (trace != null) {
                trace.printStackTrace();
            }
        }
    }

    /** The JDK's logging removes its handlers in a shutdown hook, while workers still run. */
    private static boolean hasLoggingEnded() {
        if (!Shutdown.hasBegun()) {
            return false;
        }
        Module backend = LoggerFinder.getLoggerFinder().getClass().getModule();
        return "java.logging".equals(backend.getName()) && !JdkLogging.hasHandlers();
    }

    /** Repeats of {@code what} are only counted, whatever their reason. */
    void warn(String what, String why) {
        warn(what, what + ": " + why, null);
    }

    /** Logs the text and the trace, which may be null, unless this cause was logged just now. */
    void warn(String cause, String text, Throwable trace) {
        String key = cause.length() <= CAUSE_LENGTH_MAX ? cause
            : cause.substring(0, CAUSE_LENGTH_MAX) + "... #" + cause.hashCode();
        Quiet last;
        synchronized (recent) {
            last = recent.remove(key);
            if (last != null && Time.now() < last.until) {
                recent.put(key, new Quiet(last.until, last.skipped + 1));
                return;
            }
            recent.put(key, new Quiet(Time.now() + QUIET_SECONDS, 0));
            if (recent.size() > CAUSES_MAX) {
                recent.remove(recent.keySet().iterator().next());
            }
        }
        write(Logger.Level.WARNING, text + (last == null ? "" : repeats(last)), trace);
    }

    /** Logs the counts that no later warning has reported. */
    void flush() {
        Map<String, Quiet> left;
        synchronized (recent) {
            left = new LinkedHashMap<>(recent);
            recent.clear();
        }
        left.forEach((cause, quiet) -> {
            if (quiet.skipped > 0) {
                write(Logger.Level.WARNING, cause + repeats(quiet));
            }
        });
    }

    private static String repeats(Quiet quiet) {
        return quiet.skipped == 0 ? "" : " (" + quiet.skipped + " more since the last report)";
    }
}
