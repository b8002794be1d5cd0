package millrace;

import static org.junit.Assert.assertEquals;
import static org.junit.Assert.assertNotNull;
import static org.junit.Assert.assertNull;
import static org.junit.Assert.assertThrows;

import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletionException;
import millrace.MillraceException.BadAddress;
import millrace.MillraceException.OutcomeUnknown;
import org.junit.Test;

/** The forms of HTTP that a load balancer may use, and the choice of a proxy. */
public class ConnectionTest extends ScriptedServer {
    private static final Request POST = Request.builder("POST", "/v1/any").build();
    private static final String OK = "HTTP/1.1 200 OK\r\n";

    @Test
    public void eachFramingOfABodyIsRead() throws Exception {
        for (String response : List.of(
                OK + "Transfer-Encoding: Chunked\r\n\r\n1;a=b\r\nx\r\n2\r\nyz\r\n0\r\nA: b\r\n\r\n",
                "HTTP/1.1 100 Continue\r\n\r\n" + OK + "Content-Length:3\r\n\r\nxyz",
                "HTTP/1.0 200\r\n\r\nxyz")) {
            try (Client client = builder().build()) {
                var result = client.request(POST);
                Call call = take();
                call.write(response);
                call.socket().shutdownOutput();
                assertEquals("xyz", new String(result.join().bytes(), StandardCharsets.UTF_8));
            }
        }
    }

    @Test
    public void aBrokenResponseLeavesTheOutcomeUnknown() throws Exception {
        for (String rest : List.of("content-length: 5\r\n\r\nxyz", "content-length: -1\r\n\r\n",
                "content-length: 1\r\ncontent-length: 2\r\n\r\nxy", "no colon\r\n\r\n",
                "transfer-encoding: chunked\r\n\r\n1\r\nxy\r\n0\r\n\r\n")) {
            try (Client client = builder().build()) {
                var result = client.request(POST);
                Call call = take();
                call.write(OK + rest);
                call.socket().shutdownOutput();
                assertEquals(rest, OutcomeUnknown.class,
                    assertThrows(CompletionException.class, result::join).getCause().getClass());
            }
        }
    }

    @Test
    public void aConnectionIsReusedUntilTheNodeOrTheClientClosesIt() throws Exception {
        Call last;
        try (Client client = builder().build()) {
            var result = client.request(POST);
            Call first = take();
            first.write("HTTP/1.1 204 No Content\r\n\r\n");
            result.join();
            result = client.request(POST);
            assertEquals('P', first.socket().getInputStream().read());
            first.write("HTTP/1.1 204 No Content\r\n\r\n");
            result.join();
            first.socket().close();
            result = client.request(POST);
            last = take();
            last.write("HTTP/1.1 204 No Content\r\n\r\n");
            assertEquals(204, result.join().status());
        }
        last.awaitClose();
    }

    @Test
    public void theJvmsProxyIsFollowedAndAHostMayHaveAnUnderscore() throws Exception {
        ProxySelector before = ProxySelector.getDefault();
        ProxySelector.setDefault(
            ProxySelector.of(new InetSocketAddress("127.0.0.1", server.getLocalPort())));
        try (Client client = builder().urls("http://my_broker.invalid:7440/base/").build()) {
            client.request(POST);
            Call call = take();
            call.answer("{}");
            assertEquals("POST http://my_broker.invalid:7440/base/v1/any HTTP/1.1", call.start());
        } finally {
            ProxySelector.setDefault(before);
        }
    }

    @Test
    public void exceptionsToTheProxyAreDomainsAndNetworks() {
        var proxies = new Proxies(Map.of("MILLRACE_PROXY", "http://a:b%40+@proxy.invalid",
            "MILLRACE_NO_PROXY", "*.a.invalid, B.invalid,127.0.0.0/30,::1")::get, false);
        for (String host : List.of("a.invalid", "x.b.invalid", "127.0.0.3", "[::1]")) {
            assertNull(host, proxies.choose(Address.of("http://" + host)));
        }
        for (String host : List.of("xa.invalid", "127.0.0.4", "localhost")) {
            assertNotNull(host, proxies.choose(Address.of("http://" + host)));
        }
        assertEquals(new Proxies.Route("proxy.invalid", 80, "Basic YTpiQCs="),
            proxies.choose(Address.of("http://localhost")));
        for (String bad : List.of("https://p", "http://p:x", "http://a@b@p", "http://p/path")) {
            assertThrows(BadAddress.class,
                () -> new Proxies(Map.of("MILLRACE_PROXY", bad)::get, false));
        }
    }
}
