package rondo.client;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.util.Arrays;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** The authorities in a file, which may change while the client runs. */
final class CaFile {
    private final Path file;
    private byte[] content;
    private SSLContext context;
    private boolean isUnusable;

    /** Throws {@link ErrorKind#BAD_INPUT} unless the file is usable now. */
    CaFile(Path file) {
        this.file = file;
        try {
            load();
        } catch (IOException | GeneralSecurityException cause) {
            throw new RondoException(ErrorKind.BAD_INPUT, advice(), cause);
        }
    }

    /** Reads the file again. While it is missing or unusable, as during its replacement, its last content applies. */
    synchronized SSLContext current() {
        try {
            load();
            isUnusable = false;
        } catch (IOException | GeneralSecurityException cause) {
            if (!isUnusable) {
                Log.warn(advice() + "; its previous content stays in use", cause);
            }
            isUnusable = true;
        }
        return context;
    }

    private void load() throws IOException, GeneralSecurityException {
        byte[] read;
        try (InputStream pem = Files.newInputStream(file)) {
            read = pem.readNBytes(Limits.CA_FILE_BYTES_MAX + 1);
        }
        if (read.length > Limits.CA_FILE_BYTES_MAX) {
            throw new IOException("it has more than " + Limits.CA_FILE_BYTES_MAX + " bytes");
        }
        if (!Arrays.equals(read, content)) {
            context = trusting(read);
            content = read;
        }
    }

    private static SSLContext trusting(byte[] pem) throws IOException, GeneralSecurityException {
        KeyStore authorities = KeyStore.getInstance(KeyStore.getDefaultType());
        authorities.load(null, null);
        CertificateFactory parser = CertificateFactory.getInstance("X.509");
        for (Certificate certificate : parser.generateCertificates(new ByteArrayInputStream(pem))) {
            authorities.setCertificateEntry("authority " + authorities.size(), certificate);
        }
        if (authorities.size() == 0) {
            throw new CertificateException("it has no certificate");
        }
        TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(authorities);
        SSLContext context = SSLContext.getInstance("TLSv1.3");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    private String advice() {
        return "cannot use the CA file " + file + ", which `rondo cluster ca` prints";
    }
}
