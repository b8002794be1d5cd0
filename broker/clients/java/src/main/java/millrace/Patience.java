package millrace;

/** How long a node may be silent during the attempts of one request, in seconds. */
final class Patience {
    private static final double SLOW_BYTES_PER_SECOND = 32 << 10;
    private static final int DOUBLINGS_MAX = 10;

    /** For connecting, and between two pieces of the response. */
    final double limit;
    /** The time that the broker may take on purpose. */
    private final double wait;
    private int timeouts;

    Patience(double limit, double wait) {
        this.limit = limit;
        this.wait = wait;
    }

    /** Buffers hide the progress of an upload, so it gets time for its size. */
    double forResponse(int bytes) {
        return limit + wait + Math.scalb(bytes / SLOW_BYTES_PER_SECOND, timeouts);
    }

    void timedOut() {
        timeouts = Math.min(timeouts + 1, DOUBLINGS_MAX);
    }
}
