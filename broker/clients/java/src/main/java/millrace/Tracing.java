package millrace;

import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** Connects a client to a tracing library. The default methods do nothing. */
public interface Tracing {
    /**
     * Starts the producer span of an event that has no trace, on the thread that publishes it.
     *
     * @param carrier takes {@code traceparent} and {@code tracestate} with their values
     * @return ends the span; it gets the event's failure, or null
     */
    default Consumer<Throwable> send(
            String destination, String eventId, BiConsumer<String, String> carrier) {
        return failure -> { };
    }

    /**
     * Calls the handler, on the handler's thread. Wrap the call in a consumer span whose parent is
     * in {@link Message#attribute}, and let its exceptions pass. Batch handlers do without.
     */
    default void process(String queue, Message message, Handler handler) throws Exception {
        handler.handle(message);
    }
}
