package millrace;

import java.lang.System.Logger;
import java.util.HashMap;
import java.util.Map;

/** Warnings, each at most once in a while, so that an outage does not flood the log. */
final class Log {
    static final Logger LOGGER = System.getLogger("millrace");
    private static final double QUIET_SECONDS = 10;
    private static final Map<String, Quiet> QUIET = new HashMap<>();
    private static final int SUBJECTS_MAX = 1000;

    private record Quiet(double until, long skipped) { }

    private Log() { }

    static void warn(String what, String why) {
        warn(what, why, null);
    }

    static void warn(String what, String why, Throwable trace) {
        Quiet last;
        synchronized (QUIET) {
            last = QUIET.getOrDefault(what, new Quiet(0, 0));
            if (Time.now() < last.until) {
                QUIET.put(what, new Quiet(last.until, last.skipped + 1));
                return;
            }
            if (QUIET.size() > SUBJECTS_MAX) {
                QUIET.clear();
            }
            QUIET.put(what, new Quiet(Time.now() + QUIET_SECONDS, 0));
        }
        String more = last.skipped == 0 ? "" : " (and " + last.skipped + " since the last report)";
        LOGGER.log(Logger.Level.WARNING, what + ": " + why + more, trace);
    }
}
