package millrace;

import java.util.ArrayList;
import java.util.List;

/** The calls with an effect that a handler has begun on its thread, through any client. */
final class OwnCalls {
    private static final ThreadLocal<OwnCalls> CURRENT = new ThreadLocal<>();
    private static final int PRUNE_SIZE_MIN = 1024;

    interface Body {
        void run() throws Exception;
    }

    private record Begun(Result<?> result, boolean canFailHandler) { }

    private final List<Begun> begun = new ArrayList<>();
    private int pruneSize = PRUNE_SIZE_MIN;

    private OwnCalls() { }

    /** Makes the handler of this thread, if there is one, wait for the result. */
    static void add(Result<?> result, boolean canFailHandler) {
        OwnCalls current = CURRENT.get();
        if (current != null) {
            current.prune();
            current.begun.add(new Begun(result, canFailHandler));
        }
    }

    /**
     * Waits for the sends that the handler of this thread has begun, if there is one. Returns the
     * first failure that the application has not looked at, or null.
     */
    static Throwable awaitSends() {
        OwnCalls current = CURRENT.get();
        if (current == null) {
            return null;
        }

        for (Begun call : current.begun) {
            if (call.canFailHandler && !call.result.isGivenUp()) {
                call.result.await(Time.NEVER);
                Throwable failure = call.result.unseenFailure();
                if (failure != null) {
                    return failure;
                }
            }
        }
        return null;
    }

    /**
     * Runs a handler, and waits for its calls unless the message is cancelled. Throws the first
     * failure that the application has not looked at.
     */
    static void run(Message message, Body handler) throws Exception {
        var calls = new OwnCalls();
        CURRENT.set(calls);
        try {
            handler.run();
        } finally {
            CURRENT.remove();
        }

        for (Begun call : calls.begun) {
            if (!call.result.isGivenUp()) {
                await(call.result, message);
            }
        }
        for (Begun call : calls.begun) {
            Throwable failure = call.canFailHandler ? call.result.unseenFailure() : null;
            if (failure instanceof Exception exception) {
                throw exception;
            } else if (failure instanceof Error error) {
                throw error;
            }
        }
    }

    private static void await(Result<?> result, Message message) throws InterruptedException {
        while (!message.isCancelled) {
            try {
                result.awaitInterruptibly();
                return;
            } catch (InterruptedException e) {
                // Only a cancellation ends the wait: the handler may have left the flag set.
            }
        }
        throw new InterruptedException("the handler is cancelled");
    }

    /** One long call may send millions of events. */
    private void prune() {
        if (begun.size() >= pruneSize) {
            begun.removeIf(call -> call.result.hasOutcome() && call.result.unseenFailure() == null);
            pruneSize = Math.max(PRUNE_SIZE_MIN, 2 * begun.size());
        }
    }
}
