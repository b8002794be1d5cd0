package millrace;

import java.net.URI;
import java.net.URISyntaxException;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import millrace.MillraceException.BadAddress;

/** The URL of a node or proxy. An IPv6 {@code host} has no brackets. No error quotes the URL. */
record Address(boolean isTls, String authority, String host, int port, String prefix) {
    /** {@link URI#getHost} refuses names with an underscore, which a proxy may have. */
    private static final Pattern AUTHORITY =
        Pattern.compile("(?:([\\w.-]+)|\\[([^\\]]+)])(?::(\\d{0,5}))?");

    static List<Address> ofNodes(List<String> urls) {
        List<Address> nodes = urls.stream().map(Address::of).toList();
        if (nodes.isEmpty()) {
            throw malformed();
        }
        if (nodes.stream().map(Address::isTls).distinct().count() > 1) {
            throw new BadAddress("the URLs mix http and https; use the same scheme for all nodes");
        }
        if (nodes.stream().anyMatch(node -> URI.create(node.toString()).getHost() == null)) {
            throw new BadAddress("the JDK's HTTP client refuses this host name, as any with an "
                + "underscore; use the IP address, or an alias of letters, digits and hyphens");
        }
        return nodes;
    }

    static Address of(String text) {
        URI url;
        try {
            url = new URI(new URI(text.strip().replaceAll("/+$", "")).toASCIIString());
        } catch (URISyntaxException e) {
            throw malformed();
        }
        boolean isTls = "https".equals(url.getScheme());
        String authority = url.getRawAuthority();
        if (!isTls && !"http".equals(url.getScheme()) || authority == null) {
            throw malformed();
        }
        if (authority.contains("@") || url.getQuery() != null || url.getFragment() != null) {
            throw new BadAddress("a URL cannot have credentials, a query or a fragment");
        }
        Matcher parts = AUTHORITY.matcher(authority);
        if (!parts.matches()) {
            throw malformed();
        }
        boolean hasPort = parts.group(3) != null && !parts.group(3).isEmpty();
        int port = hasPort ? Integer.parseInt(parts.group(3)) : isTls ? 443 : 80;
        if (port > 65_535) {
            throw malformed();
        }
        String host = parts.group(1) != null ? parts.group(1) : parts.group(2);
        return new Address(isTls, authority, host, port, url.getRawPath());
    }

    private static BadAddress malformed() {
        return new BadAddress("give each node as http://HOST:PORT or https://HOST:PORT");
    }

    /** Whether a host is an IP address, which needs no lookup. */
    static boolean isLiteral(String host) {
        return host.matches("\\d{1,3}(\\.\\d{1,3}){3}|[\\p{XDigit}]*:[\\p{XDigit}:.]*");
    }

    @Override
    public String toString() {
        return (isTls ? "https://" : "http://") + authority + prefix;
    }
}
