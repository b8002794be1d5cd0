package millrace;

import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.function.BiConsumer;
import java.util.function.Supplier;

/** Calls a worker's handler, reports its errors, and turns its outcome into a settlement. */
final class Invoker {
    /** A retry or reject is no error. The receipt is null unless a rejection names a message. */
    record Outcome(Settlement verdict, boolean isError, String namedReceipt) {
        Outcome(Settlement verdict, boolean isError) {
            this(verdict, isError, null);
        }
    }

    final Log log = new Log();
    private final String path;
    private final BatchHandler handler;
    private final boolean takesBatches;
    /** Null if errors go to the log. */
    private final BiConsumer<Throwable, Message> onError;

    Invoker(String path, BatchHandler handler, boolean takesBatches,
            BiConsumer<Throwable, Message> onError) {
        this.path = path;
        this.handler = handler;
        this.takesBatches = takesBatches;
        this.onError = onError;
    }

    /** An error is reported for the messages of {@link Judge#atStake}, unless that is absent. */
    Outcome call(List<Message> messages, Supplier<Optional<List<Message>>> atStake) {
        try {
            handler.handle(messages);
            return new Outcome(Settlement.ACK, false);
        } catch (Throwable thrown) {
            Throwable cause = thrown;
            while (onlyWraps(cause)) {
                cause = cause.getCause();
            }
            if (cause instanceof RejectException reject) {
                Settlement rejection = Settlement.reject(reject.getMessage());
                return new Outcome(rejection, false, reject.namedReceipt);
            } else if (cause instanceof RetryException retry) {
                return new Outcome(Settlement.nack(retry.seconds, retry.getMessage()), false);
            }

            if (!messages.get(0).isCancelled) {
                atStake.get().ifPresent(
                    failed -> report(thrown, messages, takesBatches ? failed : messages));
            }
            return new Outcome(Settlement.nack(null, thrown.toString()), true);
        }
    }

    /** An error with a type or text of the application's own has a meaning of its own. */
    private static boolean onlyWraps(Throwable error) {
        if (error.getCause() == null) {
            return false;
        }
        if (error.getClass() == RuntimeException.class) {
            return error.getCause().toString().equals(error.getMessage());
        }
        return error instanceof CompletionException || error instanceof ExecutionException
            || error instanceof InvocationTargetException
            || error instanceof UndeclaredThrowableException;
    }

    private void report(Throwable error, List<Message> messages, List<Message> failed) {
        if (onError == null || failed.isEmpty()) {
            String others = messages.size() > 1 ? " and " + (messages.size() - 1) + " more" : "";
            warn("the handler", error, messages.get(0) + others);
            return;
        }

        for (Message message : failed) {
            try {
                onError.accept(error, message);
            } catch (Throwable e) {
                warn("onError", e, message.toString());
            }
        }
    }

    private void warn(String source, Throwable error, String subject) {
        String what = source + " of " + path;
        // The trace has the error's text and its causes.
        log.warn(what + " threw " + error, what + " failed for " + subject, error);
    }
}
