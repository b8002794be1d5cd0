package millrace;

import java.util.concurrent.atomic.AtomicReference;

/** Whether a worker's latest request has reached the broker. */
final class Health {
    private enum State { UNKNOWN, CONNECTED, DISCONNECTED }

    private final AtomicReference<State> state = new AtomicReference<>(State.UNKNOWN);

    /** The first long poll counts once it has a connection, since its response may take long. */
    void sending() {
        state.compareAndSet(State.UNKNOWN, State.CONNECTED);
    }

    void finished(boolean wasServed) {
        state.set(wasServed ? State.CONNECTED : State.DISCONNECTED);
    }

    boolean isConnected() {
        return state.get() == State.CONNECTED;
    }
}
