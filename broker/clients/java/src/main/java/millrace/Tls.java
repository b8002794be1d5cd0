package millrace;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import millrace.MillraceException.CertificateError;

/** Makes a TLS context from PEM files. */
final class Tls {
    private Tls() { }

    /** For plain HTTP, which need not load the system's authorities. */
    static SSLContext unused() {
        try {
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(new KeyManager[0], new TrustManager[0], null);
            return context;
        } catch (GeneralSecurityException e) {
            throw new IllegalStateException("every JVM has TLS", e);
        }
    }

    static SSLContext context(Path ca, Path cert) {
        try {
            if (ca == null && cert == null) {
                return SSLContext.getDefault();
            }
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(cert == null ? null : identity(cert), ca == null ? null : trust(ca), null);
            return context;
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw new CertificateError("cannot load ca=" + ca + " or cert=" + cert + ": " + e);
        }
    }

    private static TrustManager[] trust(Path file) throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate certificate : certificates(file)) {
            store.setCertificateEntry("ca-" + store.size(), certificate);
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] identity(Path file) throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(file);
        var key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
            .generatePrivate(new PKCS8EncodedKeySpec(blocks(file, "PRIVATE KEY").get(0)));
        return new KeyManager[] {new Identity(key, chain)};
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    private static Certificate[] certificates(Path file) throws IOException, CertificateException {
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        var found = new ArrayList<Certificate>();
        for (byte[] block : blocks(file, "CERTIFICATE")) {
            found.add(factory.generateCertificate(new ByteArrayInputStream(block)));
        }
        return found.toArray(Certificate[]::new);
    }

    private static List<byte[]> blocks(Path file, String label) throws IOException {
        String begin = "-----BEGIN " + label + "-----";
        List<byte[]> blocks = Pattern.compile(begin + "([^-]+)-----END")
            .matcher(Files.readString(file, StandardCharsets.ISO_8859_1))
            .results().map(block -> Base64.getMimeDecoder().decode(block.group(1))).toList();
        if (blocks.isEmpty()) {
            throw new IOException(file + " has no " + begin);
        }
        return blocks;
    }
}
