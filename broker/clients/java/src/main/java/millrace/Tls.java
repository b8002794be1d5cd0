package millrace;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.interfaces.RSAKey;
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

/** The TLS context of a client, which follows its PEM files when they are renewed. */
final class Tls {
    private static final double LOOK_SECONDS = 1;

    /** Each may be null. */
    private final Path ca;
    private final Path cert;
    private final Path key;
    private Contents loaded = new Contents(null, null, null);
    private SSLContext context;
    private double nextLook;

    private record Contents(String ca, String cert, String key) { }

    /** A context that never changes. */
    Tls(SSLContext fixed) {
        ca = null;
        cert = null;
        key = null;
        context = fixed;
    }

    Tls(Path ca, Path cert, Path key) {
        this.ca = ca;
        this.cert = cert;
        this.key = key;
        if (key != null && cert == null) {
            throw new CertificateError("`key` needs `cert`");
        }
        try {
            if (ca == null && cert == null) {
                context = SSLContext.getDefault();
            }
            load();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw new CertificateError(describe(e));
        }
    }

    /** For plain HTTP, which need not load the system's authorities. */
    static Tls unused() {
        try {
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(new KeyManager[0], new TrustManager[0], null);
            return new Tls(context);
        } catch (GeneralSecurityException e) {
            throw new IllegalStateException("every JVM has TLS", e);
        }
    }

    synchronized SSLContext current(Log log) {
        return Time.now() < nextLook ? context : reload(log);
    }

    /** Looks at the files now. The context stays the same object unless they have changed. */
    synchronized SSLContext reload(Log log) {
        nextLook = Time.now() + LOOK_SECONDS;
        try {
            load();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            log.warn("keeping the previous certificates", describe(e));
        }
        return context;
    }

    private String describe(Exception error) {
        return "cannot load ca=" + ca + ", cert=" + cert + " or key=" + key + ": " + error;
    }

    private void load() throws IOException, GeneralSecurityException {
        var found = new Contents(read(ca), read(cert), read(key));
        if (!found.equals(loaded)) {
            SSLContext fresh = SSLContext.getInstance("TLS");
            fresh.init(cert == null ? null : identity(found), ca == null ? null : trust(found.ca),
                null);
            context = fresh;
            loaded = found;
        }
    }

    private static String read(Path file) throws IOException {
        return file == null ? null : Files.readString(file, StandardCharsets.ISO_8859_1);
    }

    private static TrustManager[] trust(String pem) throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate certificate : certificates(pem)) {
            store.setCertificateEntry("ca-" + store.size(), certificate);
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] identity(Contents files)
            throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(files.cert);
        byte[] encoded = blocks(files.key != null ? files.key : files.cert, "PRIVATE KEY").get(0);
        PrivateKey secret = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
            .generatePrivate(new PKCS8EncodedKeySpec(encoded));
        // Two files are not replaced at the same moment.
        if (files.key != null && !isPair(secret, chain[0].getPublicKey())) {
            throw new GeneralSecurityException("the key is not that of the certificate");
        }
        return new KeyManager[] {new Identity(secret, chain)};
    }

    private static boolean isPair(PrivateKey secret, PublicKey open)
            throws GeneralSecurityException {
        if (secret instanceof RSAKey first && open instanceof RSAKey second) {
            return first.getModulus().equals(second.getModulus());
        }
        String algorithm = secret.getAlgorithm();
        var signer = Signature.getInstance(algorithm.equals("EC") ? "SHA256withECDSA" : algorithm);
        signer.initSign(secret);
        signer.update(open.getEncoded());
        byte[] signature = signer.sign();
        signer.initVerify(open);
        signer.update(open.getEncoded());
        return signer.verify(signature);
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }

    private static Certificate[] certificates(String pem) throws IOException, CertificateException {
        CertificateFactory factory = CertificateFactory.getInstance("X.509");
        var found = new ArrayList<Certificate>();
        for (byte[] block : blocks(pem, "CERTIFICATE")) {
            found.add(factory.generateCertificate(new ByteArrayInputStream(block)));
        }
        return found.toArray(Certificate[]::new);
    }

    private static List<byte[]> blocks(String pem, String label) throws IOException {
        String begin = "-----BEGIN " + label + "-----";
        List<byte[]> blocks = Pattern.compile(begin + "([^-]+)-----END").matcher(pem)
            .results().map(block -> Base64.getMimeDecoder().decode(block.group(1))).toList();
        if (blocks.isEmpty()) {
            throw new IOException("a file has no " + begin);
        }
        if (pem.lastIndexOf("-----BEGIN") > pem.lastIndexOf("-----END")) {
            throw new IOException("a file ends within a block");
        }
        return blocks;
    }
}
