package millrace;

import java.io.UncheckedIOException;
import java.net.ConnectException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.channels.UnresolvedAddressException;
import java.security.cert.CertificateException;
import java.util.Objects;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLHandshakeException;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.CertificateError;
import millrace.MillraceException.Closed;
import millrace.MillraceException.Unavailable;

/** One request to one node. It blocks, and an interrupt closes its connection. */
final class Exchange {
    private static final String NOT_HTTP =
        "(?s)Invalid status line.*|.*status line, receiving \\[[^H\\]].*";

    /** Unlike other interrupts, this one leaves the outcome of the request unknown. */
    static final class InterruptedAfterSending extends InterruptedException {
        private static final long serialVersionUID = 1;
    }

    /** A member of every successful response, and a refusal that needs no warning, or nulls. */
    record Expected(String member, String refusal) { }

    /** What the attempts of a call share. {@code onSend} runs before the first byte of each. */
    record Call(Request request, Patience patience, Runnable onSend, Expected expected) {
        Call(Request request, Patience patience) {
            this(request, patience, () -> { }, new Expected(null, null));
        }
    }

    private final HttpClients clients;
    private final Contact contact;
    private final Address node;
    /** That of {@code MILLRACE_PROXY}, or null. */
    private final Proxies.Route proxy;
    private final Call call;
    /** When the node will have been silent for too long. */
    private volatile double deadline;
    private boolean isSent;
    private boolean hasEnded;

    Exchange(HttpClients clients, Contact contact, Address node, Call call) {
        this.clients = clients;
        this.contact = contact;
        this.node = node;
        this.call = call;
        proxy = clients.proxies.choose(node.host());
    }

    Response run(SSLContext tls, HttpRequest.Builder builder) throws InterruptedException {
        Request request = call.request;
        if (proxy != null && proxy.authorization() != null) {
            // The JDK keeps it out of a tunnel.
            builder.setHeader("proxy-authorization", proxy.authorization());
        }
        builder.method(request.method, Progress.upload(request.body, this::start, this::wrote));
        HttpClients.Shared client = null;
        try {
            client = clients.acquire(tls);
            HttpResponse<byte[]> response = send(client.http, builder.build());
            if (response.statusCode() == 407 && !isSent) {
                throw new BadAddress("the proxy for " + node + " wants a valid password; the JDK "
                    + "sends one for https only with -Djdk.http.auth.tunneling.disabledSchemes=");
            }
            return new Response(node.toString(), call, contact, response);
        } catch (InterruptedException e) {
            throw isSent ? new InterruptedAfterSending() : e;
        } catch (TimeoutException e) {
            if (isSent) {
                call.patience.timedOut();
                // Whatever has cut this connection silently has probably cut the idle ones too.
                clients.retire(client);
            }
            throw classify(e);
        } catch (ExecutionException | UncheckedIOException e) {
            throw !isSent && clients.isClosed() ? new Closed() : classify(e.getCause());
        } finally {
            if (client != null) {
                client.release();
            }
        }
    }

    private HttpResponse<byte[]> send(HttpClient http, HttpRequest request)
            throws InterruptedException, ExecutionException, TimeoutException {
        allow(call.patience.limit);
        Future<HttpResponse<byte[]>> response = clients.senders.submit(
            () -> http.send(request, head -> Progress.download(() -> allow(call.patience.limit))));
        try {
            while (!response.isDone()) {
                if (Time.now() >= deadline) {
                    throw new TimeoutException("timed out");
                }
                // The start of the response can bring the deadline forward.
                Time.await(response, Math.min(deadline, Time.now() + call.patience.limit));
            }
            return response.get();
        } finally {
            synchronized (this) {
                hasEnded = true;
            }
            // An interrupt of `send` closes its connection.
            response.cancel(true);
        }
    }

    /** The monitor ensures that a request which was reported as unsent stays so. */
    private synchronized void start() {
        if (!hasEnded) {
            call.onSend.run();
        }
        // After `onSend`, so that a close either prevents the request or knows of it.
        if (hasEnded || clients.isClosed()) {
            throw new Closed();
        }
        isSent = true;
        wrote();
    }

    private void wrote() {
        allow(call.patience.forResponse(call.request.body.length));
    }

    private void allow(double seconds) {
        deadline = Time.now() + seconds;
    }

    /** The JDK can call {@link #start} after a failed TLS handshake, although it sends nothing. */
    static boolean isHandshakeFailure(Throwable failure) {
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            if (cause instanceof SSLHandshakeException || isNotTls(cause)) {
                return true;
            }
        }
        return false;
    }

    /** The JDK throws this only during the handshake, if the server's first bytes are not TLS. */
    private static boolean isNotTls(Throwable cause) {
        return cause instanceof SSLException
            && String.valueOf(cause.getMessage()).contains("nrecognized SSL message");
    }

    private MillraceException classify(Throwable failure) {
        boolean mayHaveArrived = isSent && !isHandshakeFailure(failure);

        String reason = null;
        boolean isTls = false;
        for (Throwable cause = failure; cause != null; cause = cause.getCause()) {
            String text = String.valueOf(cause.getMessage());
            isTls |= cause instanceof SSLException;
            if (cause instanceof CertificateException || text.contains("PKIX path")) {
                return new CertificateError(
                    "the certificate of " + node + " is not trusted: " + text + "; check `ca`");
            } else if (isTls && text.matches(".*fatal alert: .*(certificate|_ca|decrypt).*")) {
                return new CertificateError(
                    node + " refused the client's certificate: " + text + "; check `cert`");
            } else if (isNotTls(cause)) {
                return contact.foreignResponse(
                    node + " does not speak TLS", "check the scheme and the port", false);
            } else if (isSent && text.matches(NOT_HTTP)) {
                return contact.foreignResponse(
                    node + " does not speak HTTP", "check the port, or use https", true);
            } else if (cause instanceof UnresolvedAddressException) {
                reason = "the host is unknown";
            }
            reason = reason == null ? cause.getMessage() : reason;
        }
        // The JDK loses the text of a refusal.
        reason = Objects.requireNonNullElse(reason,
            failure instanceof ConnectException ? "the connection failed" : failure.toString());
        String problem = mayHaveArrived ? "no response from " : "cannot reach ";
        var error = new Unavailable("unreachable",
            problem + node + (proxy == null ? "" : " through " + proxy) + ": " + reason);
        error.inDoubt = mayHaveArrived;
        error.initCause(failure);
        return error;
    }
}
