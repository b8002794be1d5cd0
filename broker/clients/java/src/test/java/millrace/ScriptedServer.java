package millrace;

import static org.junit.Assert.assertEquals;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.After;
import org.junit.Before;
import org.junit.Rule;
import org.junit.rules.Timeout;

/** For tests that decide when and how each request is answered. */
public abstract class ScriptedServer {
    static final String ACCEPTED = "{'messages':[{'id':'a','sequence':1}]}";
    static final Event EVENT = Event.text("x").build();

    @Rule
    public final Timeout patience = Timeout.seconds(120);
    private final List<Socket> sockets = new ArrayList<>();
    ServerSocket server;

    /** A request that the test has taken, on a connection of its own. */
    record Call(Socket socket, String start, String body) {
        void write(String text) throws IOException {
            socket.getOutputStream().write(text.getBytes(StandardCharsets.UTF_8));
        }

        void answer(String json) throws IOException {
            write("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: application/json\r\n"
                + "content-length: " + json.length() + "\r\n\r\n" + json.replace('\'', '"'));
        }

        void awaitClose() throws IOException {
            assertEquals(-1, socket.getInputStream().read());
        }
    }

    @Before
    public void listen() throws IOException {
        server = new ServerSocket(0, 50, InetAddress.getByName("127.0.0.1"));
    }

    @After
    public void closeSockets() throws IOException {
        server.close();
        for (Socket socket : sockets) {
            socket.close();
        }
    }

    Client.Builder builder() {
        return Client.builder().urls("http://127.0.0.1:" + server.getLocalPort()).token("test")
            .timeout(Duration.ofMinutes(5)).requestTimeout(Duration.ofSeconds(100));
    }

    Call take() throws IOException {
        Socket socket = server.accept();
        sockets.add(socket);
        var reader = new BufferedReader(
            new InputStreamReader(socket.getInputStream(), StandardCharsets.ISO_8859_1));
        String start = reader.readLine();
        int length = 0;
        for (String line = reader.readLine(); !line.isEmpty(); line = reader.readLine()) {
            if (line.matches("(?i)content-length:.*")) {
                length = Integer.parseInt(line.replaceAll("\\D", ""));
            }
        }
        var body = new StringBuilder();
        while (body.length() < length) {
            body.append((char) reader.read());
        }
        return new Call(socket, start, body.toString());
    }
}
