package millrace;

import java.io.IOException;
import java.math.BigInteger;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.ProxySelector;
import java.net.SocketAddress;
import java.net.URI;
import java.net.URLDecoder;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Locale;
import java.util.function.UnaryOperator;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import millrace.MillraceException.BadAddress;

/** Chooses the proxy for a node by {@code MILLRACE_PROXY}, as the CLI does. */
final class Proxies extends ProxySelector {
    private static final Pattern URL = Pattern.compile("(?:http://)?(?:([^@/?#]*)@)?([^@/?#]+)/?");

    /** If not, the JVM's selector applies. */
    final boolean isConfigured;
    private final Route route;
    private final String[] exceptions;

    /** A proxy, and its {@code Proxy-Authorization} or null. */
    record Route(String host, int port, String authorization) {
        @Override
        public String toString() {
            return "the proxy " + host + ":" + port;
        }
    }

    Proxies(UnaryOperator<String> environment, boolean isTls) {
        String setting = first(environment, "MILLRACE_PROXY");
        String except = first(environment, "MILLRACE_NO_PROXY");
        isConfigured = !setting.isEmpty();
        if (setting.equals("env")) {
            String name = isTls ? "HTTPS_PROXY" : "HTTP_PROXY";
            setting =
                first(environment, name, name.toLowerCase(Locale.ROOT), "ALL_PROXY", "all_proxy");
            except += "," + first(environment, "NO_PROXY", "no_proxy");
        }
        route = setting.isEmpty() ? null : parse(setting);
        exceptions = except.toLowerCase(Locale.ROOT).split("[, ]+");
    }

    /** Null for a direct connection. */
    Route choose(String host) {
        if (route == null) {
            return null;
        }
        String name = host.toLowerCase(Locale.ROOT).replaceAll("[\\[\\]]", "");
        return Arrays.stream(exceptions).anyMatch(it -> covers(it, name)) ? null : route;
    }

    @Override
    public List<Proxy> select(URI url) {
        Route found = choose(url.getHost());
        return List.of(found == null ? Proxy.NO_PROXY : new Proxy(
            Proxy.Type.HTTP, InetSocketAddress.createUnresolved(found.host, found.port)));
    }

    @Override
    public void connectFailed(URI url, SocketAddress proxy, IOException error) {
        // There is no other proxy to prefer.
    }

    private static String first(UnaryOperator<String> environment, String... names) {
        return Stream.of(names).map(environment).filter(it -> it != null && !it.isBlank())
            .findFirst().orElse("").strip();
    }

    private static Route parse(String url) {
        Matcher parts = URL.matcher(url);
        try {
            if (parts.matches()) {
                Address proxy = Address.of("http://" + parts.group(2));
                String user = parts.group(1);
                return new Route(proxy.host(), proxy.port(), user == null ? null : basic(user));
            }
        } catch (BadAddress | IllegalArgumentException e) {
            // The error below has no cause, which could quote the password.
        }
        throw new BadAddress("the proxy of MILLRACE_PROXY must be http://HOST:PORT or "
            + "http://USER:PASSWORD@HOST:PORT, with special characters percent-encoded");
    }

    private static String basic(String user) {
        String pair = (user.contains(":") ? user : user + ":").replace("+", "%2B");
        return "Basic " + Base64.getEncoder().encodeToString(
            URLDecoder.decode(pair, StandardCharsets.UTF_8).getBytes(StandardCharsets.UTF_8));
    }

    /** A domain includes its subdomains. An address or network matches only addresses. */
    private static boolean covers(String exception, String host) {
        if (exception.equals("*")) {
            return true;
        }
        if (!Address.isLiteral(host)) {
            String domain = exception.replaceFirst("^\\*?\\.?", "");
            return !domain.isEmpty() && ("." + host).endsWith("." + domain);
        }
        String[] parts = exception.replaceAll("[\\[\\]]", "").split("/", 2);
        try {
            if (!Address.isLiteral(parts[0])) {
                return false;
            }
            byte[] network = InetAddress.getByName(parts[0]).getAddress();
            byte[] address = InetAddress.getByName(host).getAddress();
            int free = parts.length == 1 ? 0 : 8 * network.length - Integer.parseInt(parts[1]);
            return network.length == address.length
                && new BigInteger(1, network).xor(new BigInteger(1, address)).bitLength() <= free;
        } catch (UnknownHostException | NumberFormatException e) {
            return false;
        }
    }
}
