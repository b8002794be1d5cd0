package millrace;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertFalse;
import static org.junit.Assert.assertNotNull;
import static org.junit.Assert.assertNull;
import static org.junit.Assert.assertThrows;
import static org.junit.Assert.assertTrue;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.net.URI;
import java.net.http.HttpRequest;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.FutureTask;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.OutcomeUnknown;
import org.junit.Test;

/** The life of connections, and proxies. */
public class ConnectionTest extends ScriptedServer {
    private static final Request POST = Request.builder("POST", "/v1/any").build();
    private static final String NO_CONTENT = "HTTP/1.1 204 No Content\r\n\r\n";

    @Test
    public void aBrokenResponseLeavesTheOutcomeUnknown() throws Exception {
        try (Client client = builder().build()) {
            var result = client.request(POST);
            Call call = take();
            call.write("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nxyz");
            call.socket().shutdownOutput();
            assertEquals(OutcomeUnknown.class,
                assertThrows(CompletionException.class, result::join).getCause().getClass());
        }
    }

    @Test
    public void aRequestWhoseHandshakeTimesOutIsNotInDoubt() {
        try (Client client = builder().urls("https://127.0.0.1:" + server.getLocalPort())
                .timeout(Duration.ofSeconds(1)).build()) {
            assertEquals(MillraceException.Unavailable.class, assertThrows(
                CompletionException.class, client.request(POST)::join).getCause().getClass());
        }
    }

    /** Because of a race, the JDK sometimes wraps the handshake error in a read error. */
    @Test
    public void aHandshakeFailureIsFoundInsideAReadError() {
        String readError = "HTTP/1.1 header parser received no bytes";
        var plainPort = new SSLException("Unrecognized SSL message, plaintext connection?");
        var damagedResponse = new SSLException("Tag mismatch!");

        assertTrue(Exchange.isHandshakeFailure(new IOException(readError, plainPort)));
        assertFalse(Exchange.isHandshakeFailure(new IOException(readError, damagedResponse)));
    }

    @Test
    public void newCertificatesCloseTheOldConnectionsAfterTheirRequests() throws Exception {
        var clients = new HttpClients(new Proxies(name -> null, false), SSLContext.getDefault());
        String url = "http://127.0.0.1:" + server.getLocalPort();
        var exchange = new Exchange(
            clients, new Contact(), Address.of(url), new Exchange.Call(POST, new Patience(100, 0)));
        var result = new FutureTask<>(
            () -> exchange.run(SSLContext.getDefault(), HttpRequest.newBuilder(URI.create(url))));
        new Thread(result).start();
        Call call = take();
        SSLContext renewed = SSLContext.getInstance("TLS");
        renewed.init(null, null, null);
        clients.acquire(renewed).release();
        call.write(NO_CONTENT);
        assertEquals(204, result.get().status());
        call.awaitClose();
        clients.close();
    }

    @Test
    public void aConnectionIsReusedUntilTheNodeOrTheClientClosesIt() throws Exception {
        Call last;
        try (Client client = builder().build()) {
            var result = client.request(POST);
            Call first = take();
            first.write(NO_CONTENT);
            result.join();
            result = client.request(POST);
            assertEquals('P', first.socket().getInputStream().read());
            first.write(NO_CONTENT);
            result.join();
            first.socket().shutdownOutput();
            // This returns when the client has closed its end too.
            first.socket().getInputStream().readAllBytes();
            result = client.request(POST);
            last = take();
            last.write(NO_CONTENT);
            assertEquals(204, result.join().status());
        }
        last.awaitClose();
    }

    @Test
    public void aTimeoutDropsTheIdleConnections() throws Exception {
        try (Client client = builder().requestTimeout(Duration.ofSeconds(3)).build()) {
            var results = List.of(client.request(POST), client.request(POST));
            List<Call> idle = List.of(take(), take());
            for (Call call : idle) {
                call.write(NO_CONTENT);
            }
            results.forEach(CompletableFuture::join);

            // One of them gets this request, and stays silent.
            var read = client.request(Request.builder("GET", "/v1/any").build());
            take().write(NO_CONTENT);
            read.join();

            int used = 0;
            for (Call call : idle) {
                used += call.socket().getInputStream().readAllBytes().length > 0 ? 1 : 0;
            }
            assertEquals(1, used);
        }
    }

    @Test
    public void theJvmsProxyIsFollowed() throws Exception {
        ProxySelector before = ProxySelector.getDefault();
        ProxySelector.setDefault(
            ProxySelector.of(new InetSocketAddress("127.0.0.1", server.getLocalPort())));
        try (Client client = builder().urls("http://broker.invalid:7440/base/").build()) {
            client.request(POST);
            Call call = take();
            call.answer("{}");
            assertEquals("POST http://broker.invalid:7440/base/v1/any HTTP/1.1", call.start());
        } finally {
            ProxySelector.setDefault(before);
        }
    }

    @Test
    public void aTunnelThatNeedsAPasswordNamesTheJdksSetting() throws Exception {
        ProxySelector before = ProxySelector.getDefault();
        ProxySelector.setDefault(
            ProxySelector.of(new InetSocketAddress("127.0.0.1", server.getLocalPort())));
        try (Client client = builder().urls("https://broker.invalid").build()) {
            var result = client.request(POST);
            take().write("HTTP/1.1 407 No\r\nproxy-authenticate: Basic realm=\"a\"\r\n"
                + "content-length: 0\r\n\r\n");
            Throwable error = assertThrows(CompletionException.class, result::join).getCause();
            assertEquals(BadAddress.class, error.getClass());
            assertTrue(error.getMessage(), error.getMessage().contains("disabledSchemes="));
        } finally {
            ProxySelector.setDefault(before);
        }
    }

    @Test
    public void aHostWithAnUnderscoreIsRefusedWithTheRemedy() {
        var error = assertThrows(BadAddress.class, builder().urls("http://a_b.invalid")::build);
        assertTrue(error.getMessage(), error.getMessage().contains("underscore; use the IP"));
    }

    @Test
    public void exceptionsToTheProxyAreDomainsAndNetworks() {
        var proxies = new Proxies(Map.of("MILLRACE_PROXY", "http://a:b%40+@proxy.invalid",
            "MILLRACE_NO_PROXY", "*.a.invalid, B.invalid,127.0.0.0/30,::1")::get, false);
        for (String host : List.of("a.invalid", "x.b.invalid", "127.0.0.3", "[::1]")) {
            assertNull(host, proxies.choose(host));
        }
        for (String host : List.of("xa.invalid", "127.0.0.4", "localhost")) {
            assertNotNull(host, proxies.choose(host));
        }
        assertEquals(new Proxies.Route("proxy.invalid", 80, "Basic YTpiQCs="),
            proxies.choose("localhost"));
        for (String bad : List.of("https://p", "http://p:x", "http://a@b@p", "http://p/path")) {
            assertThrows(BadAddress.class,
                () -> new Proxies(Map.of("MILLRACE_PROXY", bad)::get, false));
        }
    }
}
