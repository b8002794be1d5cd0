package millrace;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.util.Map;
import java.util.Objects;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.CertificateError;
import millrace.MillraceException.Closed;
import millrace.MillraceException.Unavailable;

/** One request to one node. It blocks, and an interrupt closes its connection. */
final class Exchange {
    /** Unlike other interrupts, this one leaves the outcome of the request unknown. */
    static final class InterruptedAfterSending extends InterruptedException {
        private static final long serialVersionUID = 1;
    }

    /** What the attempts of a call share. {@code onSend} runs before the first byte of each. */
    record Call(Request request, Patience patience, Runnable onSend) {
        Call(Request request, Patience patience) {
            this(request, patience, () -> { });
        }
    }

    private final Connections connections;
    private final Address node;
    private final Call call;
    private boolean isSent;
    private boolean isComplete;

    Exchange(Connections connections, Address node, Call call) {
        this.connections = connections;
        this.node = node;
        this.call = call;
    }

    Response run(Proxies proxies, SSLContext tls, Map<String, String> headers)
            throws InterruptedException {
        Connection connection = connections.take(node, tls);
        try {
            if (connection == null) {
                connection = new Connection(node, tls);
                connection.tcp.silence = call.patience.limit;
                connection.open(proxies.choose(node));
            }
            call.onSend.run();
            // After `onSend`, so that a close either prevents the request or knows of it.
            if (connections.isClosed()) {
                throw new Closed();
            }
            return transfer(connection, headers);
        } catch (IOException e) {
            if (Thread.interrupted()) {
                throw isSent ? new InterruptedAfterSending() : new InterruptedException();
            }
            if (isSent && e instanceof SocketTimeoutException) {
                call.patience.timedOut();
            }
            throw classify(e);
        } finally {
            if (isComplete && connection.isReusable()) {
                connections.keep(connection);
            } else if (connection != null) {
                connection.close();
            }
        }
    }

    private Response transfer(Connection connection, Map<String, String> headers)
            throws IOException {
        Request request = call.request;
        boolean isWritten = false;
        isSent = true;
        try {
            connection.tcp.silence = call.patience.forUpload(request.body.length);
            connection.send(request, headers);
            isWritten = true;
        } catch (InterruptedIOException e) {
            throw e;
        } catch (IOException e) {
            // A node that closes early may have said why, in a response or a TLS alert.
        }
        connection.tcp.silence = call.patience.forResponse(request.body.length);
        Connection.Head head = connection.readHead();
        connection.tcp.silence = call.patience.limit;
        byte[] body = connection.readBody(request.method, head);
        isComplete = isWritten;
        return new Response(node.toString(), request.method, head.status(), head.headers(), body);
    }

    private MillraceException classify(IOException failure) {
        if (failure instanceof Connection.NotHttp) {
            return new BadAddress(node + " does not speak HTTP; check the port, or use https");
        }
        boolean isTls = failure instanceof SSLException;
        for (Throwable cause = failure; isTls && cause != null; cause = cause.getCause()) {
            String text = String.valueOf(cause.getMessage());
            if (cause instanceof CertificateException || text.contains("PKIX path")) {
                return new CertificateError(
                    "the certificate of " + node + " is not trusted: " + text + "; check `ca`");
            } else if (text.matches(".*fatal alert: .*(certificate|_ca|decrypt).*")) {
                return new CertificateError(
                    node + " refused the client's certificate: " + text + "; check `cert`");
            } else if (!isSent && text.contains("nrecognized SSL message")) {
                return new BadAddress(node + " does not speak TLS; check the scheme and the port");
            }
        }
        String reason = failure instanceof UnknownHostException ? "the host is unknown"
            : Objects.requireNonNullElse(failure.getMessage(), failure.toString());
        var error = new Unavailable("unreachable",
            (isSent ? "no response from " : "cannot reach ") + node + ": " + reason);
        error.inDoubt = isSent;
        error.initCause(failure);
        return error;
    }
}
