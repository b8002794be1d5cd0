package millrace;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.net.ProtocolException;
import java.net.http.HttpHeaders;
import java.nio.ByteBuffer;
import java.nio.channels.ByteChannel;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import millrace.Proxies.Route;

/**
 * An HTTP/1.1 connection to a node. The JDK's client cannot be closed before Java 21, reach a host
 * whose name has an underscore, or give a tunnel's proxy a password without a setting for the whole
 * JVM.
 */
final class Connection implements AutoCloseable {
    private static final Pattern STATUS = Pattern.compile("(?s)HTTP/1\\.[01] [1-9]\\d\\d( .*)?");
    private static final int HEAD_BYTES_MAX = 384 << 10;

    final Address node;
    /** Null without TLS. */
    final SSLContext tls;
    final TcpChannel tcp = new TcpChannel();
    double idleSince;
    private final ByteBuffer input = ByteBuffer.allocate(16 << 10).flip();
    private ByteChannel channel = tcp;
    /** The proxy that reads and forwards the requests, or null. */
    private Route forwarder;
    private boolean staysOpen;

    record Head(int status, HttpHeaders headers) { }

    /** The peer speaks another protocol. */
    static final class NotHttp extends ProtocolException {
        private static final long serialVersionUID = 1;
    }

    Connection(Address node, SSLContext tls) throws IOException {
        this.node = node;
        this.tls = tls;
    }

    /** The proxy may be null. */
    void open(Route proxy) throws IOException {
        if (proxy == null) {
            tcp.connect(node.host(), node.port());
        } else {
            try {
                openThrough(proxy);
            } catch (IOException e) {
                throw new IOException(proxy + " failed: " + e.getMessage(), e);
            }
        }
        if (node.isTls()) {
            channel = new TlsChannel(tcp, tls, node);
        }
    }

    private void openThrough(Route proxy) throws IOException {
        tcp.connect(proxy.host(), proxy.port());
        if (!node.isTls()) {
            forwarder = proxy;
            return;
        }
        String target = node.hostAndPort();
        write("CONNECT " + target, Map.of("host", target, "user-agent", Transport.USER_AGENT),
            proxy, new byte[0]);
        int status = readHead().status;
        if (status >= 300) {
            throw new IOException("it refused the tunnel with the status " + status);
        }
    }

    void send(Request request, Map<String, String> headers) throws IOException {
        String target = (forwarder == null ? node.prefix() : node.toString()) + request.path;
        write(request.method + " " + target, headers, forwarder, request.body);
    }

    private void write(String start, Map<String, String> headers, Route proxy, byte[] body)
            throws IOException {
        var text = new StringBuilder(start).append(" HTTP/1.1\r\n");
        headers.forEach((name, it) -> text.append(name).append(": ").append(it).append("\r\n"));
        if (proxy != null && proxy.authorization() != null) {
            text.append("proxy-authorization: ").append(proxy.authorization()).append("\r\n");
        }
        byte[] head = text.append("\r\n").toString().getBytes(StandardCharsets.ISO_8859_1);
        channel.write(ByteBuffer.allocate(head.length + body.length).put(head).put(body).flip());
    }

    /** Skips interim responses. */
    Head readHead() throws IOException {
        while (true) {
            require();
            // Another protocol may never send the end of a line.
            String first = input.get(input.position()) == 'H' ? readLine() : "";
            if (!STATUS.matcher(first).matches()) {
                throw new NotHttp();
            }
            var head = new Head(Integer.parseInt(first.substring(9, 12)), readFields());
            if (head.status >= 200) {
                staysOpen = first.startsWith("HTTP/1.1") && !has(head, "connection", "close");
                return head;
            }
        }
    }

    byte[] readBody(String method, Head head) throws IOException {
        var body = new ByteArrayOutputStream();
        if (method.equals("HEAD") || head.status == 204 || head.status == 304) {
            return body.toByteArray();
        }
        List<String> lengths = head.headers.allValues("content-length");
        if (has(head, "transfer-encoding", "chunked")) {
            for (int size = readChunkSize(); size > 0; size = readChunkSize()) {
                copy(size, body);
                if (!readLine().isEmpty()) {
                    throw new ProtocolException("a chunk is longer than its size");
                }
            }
            readFields();
        } else if (lengths.isEmpty()) {
            staysOpen = false;
            while (fill()) {
                copy(input.remaining(), body);
            }
        } else if (lengths.stream().allMatch(lengths.get(0)::equals)) {
            copy(size(lengths.get(0), 10), body);
        } else {
            throw new ProtocolException("the response has several lengths");
        }
        return body.toByteArray();
    }

    /** Whether it can take another request, now that a response has been read. */
    boolean isReusable() {
        return staysOpen && !input.hasRemaining();
    }

    private static boolean has(Head head, String name, String word) {
        return head.headers.allValues(name).stream()
            .anyMatch(value -> value.toLowerCase(Locale.ROOT).contains(word));
    }

    private HttpHeaders readFields() throws IOException {
        var fields = new HashMap<String, List<String>>();
        int bytes = 0;
        for (String line = readLine(); !line.isEmpty(); line = readLine()) {
            int colon = line.indexOf(':');
            String name = line.substring(0, Math.max(colon, 0)).trim().toLowerCase(Locale.ROOT);
            bytes += line.length();
            if (name.isEmpty() || bytes > HEAD_BYTES_MAX) {
                throw new ProtocolException("the response's headers are malformed or too large");
            }
            fields.computeIfAbsent(name, it -> new ArrayList<>()).add(line.substring(colon + 1));
        }
        return HttpHeaders.of(fields, (name, value) -> true);
    }

    private int readChunkSize() throws IOException {
        return size(readLine().split(";", 2)[0].trim(), 16);
    }

    private static int size(String text, int radix) throws ProtocolException {
        try {
            return Math.toIntExact(Integer.toUnsignedLong(Integer.parseUnsignedInt(text, radix)));
        } catch (NumberFormatException | ArithmeticException e) {
            throw new ProtocolException("the response has an invalid length");
        }
    }

    private String readLine() throws IOException {
        var line = new StringBuilder();
        while (line.length() <= HEAD_BYTES_MAX) {
            require();
            char next = (char) (input.get() & 0xFF);
            if (next == '\n') {
                return line.toString();
            } else if (next != '\r') {
                line.append(next);
            }
        }
        throw new ProtocolException("a line of the response is too long");
    }

    private void copy(int size, ByteArrayOutputStream body) throws IOException {
        for (int left = size; left > 0; ) {
            require();
            int count = Math.min(left, input.remaining());
            body.write(input.array(), input.position(), count);
            input.position(input.position() + count);
            left -= count;
        }
    }

    private void require() throws IOException {
        if (!fill()) {
            throw new EOFException("the connection was closed");
        }
    }

    /** Waits until there is input. Returns false at its end. */
    private boolean fill() throws IOException {
        if (!input.hasRemaining()) {
            channel.read(input.clear());
            input.flip();
        }
        return input.hasRemaining();
    }

    @Override
    public void close() {
        tcp.close();
    }
}
