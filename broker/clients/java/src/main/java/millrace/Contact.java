package millrace;

import millrace.MillraceException.BadAddress;
import millrace.MillraceException.Unavailable;

/** Whether a broker has ever answered a client, which decides what a foreign response means. */
final class Contact {
    private volatile boolean isMade;

    void make() {
        isMade = true;
    }

    boolean isMade() {
        return isMade;
    }

    /** At first it is a wrong address. Later it is an outage, such as a proxy's page for one. */
    MillraceException foreignResponse(String what, String advice, boolean mayHaveEffect) {
        if (!isMade) {
            return new BadAddress(what + "; " + advice);
        }

        var outage = new Unavailable("unreachable", what);
        outage.inDoubt = mayHaveEffect;
        return outage;
    }
}
