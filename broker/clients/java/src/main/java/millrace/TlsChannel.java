package millrace;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.ByteChannel;
import java.util.List;
import javax.net.ssl.SNIHostName;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLEngineResult.Status;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;

/** The JDK's TLS on a {@link TcpChannel}. It verifies the node's name. */
final class TlsChannel implements ByteChannel {
    private final TcpChannel tcp;
    private final SSLEngine engine;
    /** Records that wait to be written. */
    private final ByteArrayOutputStream outgoing = new ByteArrayOutputStream();
    /** The buffers are ready to be filled between calls. */
    private ByteBuffer record = ByteBuffer.allocate(0);
    private ByteBuffer incoming = ByteBuffer.allocate(0);
    private ByteBuffer decrypted = ByteBuffer.allocate(0);

    TlsChannel(TcpChannel tcp, SSLContext context, Address node) throws IOException {
        this.tcp = tcp;
        engine = context.createSSLEngine(node.host(), node.port());
        engine.setUseClientMode(true);
        SSLParameters parameters = engine.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm("HTTPS");
        if (!Address.isLiteral(node.host())) {
            try {
                parameters.setServerNames(List.of(new SNIHostName(node.host())));
            } catch (IllegalArgumentException e) {
                // The verification decides whether a certificate can have this name.
            }
        }
        engine.setSSLParameters(parameters);
        engine.beginHandshake();
        handshake();
    }

    @Override
    public int read(ByteBuffer target) throws IOException {
        while (decrypted.position() == 0) {
            if (!unwrap()) {
                return -1;
            }
            handshake();
        }
        int count = Math.min(decrypted.position(), target.remaining());
        target.put(decrypted.array(), 0, count);
        decrypted.flip().position(count).compact();
        return count;
    }

    @Override
    public int write(ByteBuffer source) throws IOException {
        int total = source.remaining();
        while (source.hasRemaining()) {
            wrap(source);
            handshake();
        }
        return total;
    }

    /**
     * Completes any handshake that is under way, and writes what is waiting. Each flight is one
     * write, since a node that refuses the certificate would reset a second and hide its alert.
     */
    private void handshake() throws IOException {
        while (true) {
            switch (engine.getHandshakeStatus()) {
                case NEED_TASK -> engine.getDelegatedTask().run();
                case NEED_WRAP -> wrap(ByteBuffer.allocate(0));
                case NEED_UNWRAP, NEED_UNWRAP_AGAIN -> {
                    flush();
                    if (!unwrap()) {
                        throw new EOFException("the connection closed during the TLS handshake");
                    }
                }
                default -> {
                    flush();
                    return;
                }
            }
        }
    }

    private void wrap(ByteBuffer source) throws IOException {
        record = withRoom(record.clear(), engine.getSession().getPacketBufferSize());
        if (engine.wrap(source, record).getStatus() == Status.CLOSED) {
            throw new SSLException("the TLS session is closed");
        }
        outgoing.write(record.array(), 0, record.position());
    }

    private void flush() throws IOException {
        var records = ByteBuffer.wrap(outgoing.toByteArray());
        outgoing.reset();
        tcp.write(records);
    }

    /** Decrypts one record. Returns false at the end of the stream. */
    private boolean unwrap() throws IOException {
        while (true) {
            decrypted = withRoom(decrypted, engine.getSession().getApplicationBufferSize());
            Status status = engine.unwrap(incoming.flip(), decrypted).getStatus();
            incoming.compact();
            if (status != Status.BUFFER_UNDERFLOW) {
                return status != Status.CLOSED;
            }
            incoming = withRoom(incoming, engine.getSession().getPacketBufferSize());
            if (tcp.read(incoming) < 0) {
                return false;
            }
        }
    }

    private static ByteBuffer withRoom(ByteBuffer buffer, int room) {
        return buffer.remaining() >= room ? buffer
            : ByteBuffer.allocate(buffer.position() + room).put(buffer.flip());
    }

    @Override
    public boolean isOpen() {
        return tcp.isOpen();
    }

    @Override
    public void close() {
        tcp.close();
    }
}
