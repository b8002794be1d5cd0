package millrace;

import java.io.IOException;
import java.net.ConnectException;
import java.net.http.HttpClient;
import java.net.http.HttpConnectTimeoutException;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.nio.ByteBuffer;
import java.security.cert.CertificateException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Flow;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.CertificateError;
import millrace.MillraceException.Unavailable;

/**
 * One request to one node. It blocks, since {@code sendAsync} completes on the common pool, where
 * the application's tasks could hold it up.
 */
final class Exchange implements BodySubscriber<Void> {
    private static final String NOT_HTTP =
        "(?s)Invalid status line.*|.*status line, receiving \\[[^H\\]].*";

    /** Unlike other interrupts, this one leaves the outcome of the request unknown. */
    static final class InterruptedAfterSending extends InterruptedException {
        private static final long serialVersionUID = 1;
    }

    private final BodySubscriber<byte[]> body = BodySubscribers.ofByteArray();
    private final CompletableFuture<Flow.Subscription> subscription = new CompletableFuture<>();
    private final String url;
    private volatile boolean isSent;

    Exchange(String url) {
        this.url = url;
    }

    /** An interrupt closes the connection, unless the response has begun to arrive. */
    Response run(HttpClient http, HttpRequest.Builder builder, Request request, double seconds)
            throws InterruptedException {
        double deadline = Time.now() + seconds;
        builder.method(request.method, publisher(request.body))
            .timeout(Duration.ofMillis((long) Math.ceil(Math.min(seconds, 1e9) * 1000)));
        try {
            var head = http.send(builder.build(), info -> this);
            isSent = true;
            return new Response(
                url, request.method, head.statusCode(), head.headers(), awaitBody(deadline));
        } catch (IOException | ExecutionException | TimeoutException e) {
            subscription.thenAccept(Flow.Subscription::cancel);
            throw classify(e);
        } catch (InterruptedException e) {
            throw isSent ? new InterruptedAfterSending() : e;
        }
    }

    private HttpRequest.BodyPublisher publisher(byte[] bytes) {
        return bytes.length == 0 ? BodyPublishers.noBody() : BodyPublishers.fromPublisher(it -> {
            // A timeout that races with a close can be reported as one of connecting.
            isSent = true;
            BodyPublishers.ofByteArray(bytes).subscribe(it);
        }, bytes.length);
    }

    /** The timeout of the HTTP client ends with the headers. */
    private byte[] awaitBody(double deadline) throws ExecutionException, TimeoutException {
        try {
            return body.getBody().toCompletableFuture()
                .get(Time.nanosUntil(deadline), TimeUnit.NANOSECONDS);
        } catch (InterruptedException e) {
            try {
                return awaitBody(deadline);
            } finally {
                Thread.currentThread().interrupt();
            }
        }
    }

    private MillraceException classify(Exception failure) {
        String reason = failure instanceof TimeoutException ? "timed out" : null;
        boolean isTls = false;
        boolean isUnsent = false;
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            String text = String.valueOf(cause.getMessage());
            isTls |= cause instanceof SSLException;
            if (cause instanceof CertificateException || text.contains("PKIX path")) {
                return new CertificateError(
                    "the certificate of " + url + " is not trusted: " + text + "; check `ca`");
            } else if (isTls && text.matches(".*fatal alert: .*(certificate|_ca|decrypt).*")) {
                return new CertificateError(
                    url + " refused the client's certificate: " + text + "; check `cert`");
            } else if (isTls && !isSent && text.contains("nrecognized SSL message")) {
                return new BadAddress(url + " does not speak TLS; check the scheme and the port");
            } else if (text.matches(NOT_HTTP)) {
                return new BadAddress(url + " does not speak HTTP; check the port, or use https");
            }
            isUnsent |= cause instanceof ConnectException
                || cause instanceof HttpConnectTimeoutException
                || cause instanceof SSLHandshakeException;
            reason = reason == null ? cause.getMessage() : reason;
        }
        boolean inDoubt = isSent || !isUnsent;
        var error = new Unavailable("unreachable", (inDoubt ? "no response from " : "cannot reach ")
            + url + (reason == null ? "" : ": " + reason));
        error.inDoubt = inDoubt;
        error.initCause(failure);
        return error;
    }

    @Override
    public CompletionStage<Void> getBody() {
        // Lets `send` return with the headers.
        return CompletableFuture.completedFuture(null);
    }

    @Override
    public void onSubscribe(Flow.Subscription source) {
        body.onSubscribe(source);
        subscription.complete(source);
    }

    @Override
    public void onNext(List<ByteBuffer> buffers) {
        body.onNext(buffers);
    }

    @Override
    public void onError(Throwable error) {
        body.onError(error);
    }

    @Override
    public void onComplete() {
        body.onComplete();
    }
}
