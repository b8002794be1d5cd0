package millrace;

import java.io.IOException;
import java.io.InterruptedIOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketTimeoutException;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.ByteChannel;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;

/**
 * A blocking TCP connection for one thread at a time. Unlike with a {@code Socket}, writes time out
 * too, and an interrupt ends any wait.
 */
final class TcpChannel implements ByteChannel {
    /** The JDK copies all that it is offered, however little the kernel takes. */
    private static final int WRITE_BYTES_MAX = 64 << 10;

    /** How many seconds an operation may make no progress. */
    double silence;
    private final SocketChannel socket;
    private Selector selector;
    private SelectionKey key;

    TcpChannel() throws IOException {
        socket = SocketChannel.open();
    }

    void connect(String host, int port) throws IOException {
        selector = Selector.open();
        key = socket.configureBlocking(false).register(selector, 0);
        socket.setOption(StandardSocketOptions.TCP_NODELAY, true);
        socket.connect(new InetSocketAddress(InetAddress.getByName(host), port));
        while (!socket.finishConnect()) {
            await(SelectionKey.OP_CONNECT);
        }
    }

    /** Whether the peer has neither closed this idle connection nor sent anything on it. */
    boolean isQuiet() {
        try {
            return socket.read(ByteBuffer.allocate(1)) == 0;
        } catch (IOException e) {
            return false;
        }
    }

    @Override
    public int read(ByteBuffer target) throws IOException {
        int count = 0;
        while (count == 0) {
            await(SelectionKey.OP_READ);
            count = socket.read(target);
        }
        return count;
    }

    @Override
    public int write(ByteBuffer source) throws IOException {
        int total = source.remaining();
        while (source.hasRemaining()) {
            int size = Math.min(source.remaining(), WRITE_BYTES_MAX);
            int count = socket.write(source.slice(source.position(), size));
            source.position(source.position() + count);
            if (count == 0) {
                await(SelectionKey.OP_WRITE);
            }
        }
        return total;
    }

    private void await(int operation) throws IOException {
        double deadline = Time.now() + Math.min(silence, 1e9);
        key.interestOps(operation);
        while (true) {
            int ready = selector.select(it -> { }, Time.nanosUntil(deadline) / 1_000_000 + 1);
            if (Thread.currentThread().isInterrupted()) {
                throw new InterruptedIOException();
            } else if (ready > 0) {
                return;
            } else if (Time.now() >= deadline) {
                throw new SocketTimeoutException("timed out");
            }
        }
    }

    @Override
    public boolean isOpen() {
        return socket.isOpen();
    }

    @Override
    public void close() {
        try (socket) {
            if (selector != null) {
                selector.close();
            }
        } catch (IOException e) {
            // Nothing depends on this connection any more.
        }
    }
}
