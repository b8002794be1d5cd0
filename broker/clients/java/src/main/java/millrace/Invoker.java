package millrace;

import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.function.BiConsumer;

/** Calls a worker's handler, reports its errors, and turns its outcome into a settlement. */
final class Invoker {
    final Log log = new Log();
    private final String path;
    private final Handler handler;
    /** Null if errors go to the log. */
    private final BiConsumer<Throwable, Message> onError;

    Invoker(String path, Handler handler, BiConsumer<Throwable, Message> onError) {
        this.path = path;
        this.handler = handler;
        this.onError = onError;
    }

    Settlement call(Message message) {
        try {
            handler.handle(message);
            return Settlement.ACK;
        } catch (Throwable thrown) {
            Throwable cause = thrown;
            while ((cause instanceof CompletionException || cause instanceof ExecutionException)
                    && cause.getCause() != null) {
                cause = cause.getCause();
            }
            if (cause instanceof RejectException) {
                return Settlement.reject(cause.getMessage());
            } else if (cause instanceof RetryException retry) {
                return Settlement.nack(retry.seconds, retry.getMessage());
            }
            if (!message.isCancelled) {
                report(thrown, message);
            }
            return Settlement.nack(null, thrown.toString());
        }
    }

    private void report(Throwable error, Message message) {
        if (onError == null) {
            warn("the handler", error, message);
            return;
        }
        try {
            onError.accept(error, message);
        } catch (Throwable e) {
            warn("onError", e, message);
        }
    }

    private void warn(String source, Throwable error, Message message) {
        String what = source + " of " + path;
        // The trace has the error's text and its causes.
        log.warn(what + " threw " + error, what + " failed for " + message, error);
    }
}
