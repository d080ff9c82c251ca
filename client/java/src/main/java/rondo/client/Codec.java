package rondo.client;

import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.function.Function;

/**
 * Converts keys or values to and from bytes. It never runs on the client's I/O thread.
 *
 * @param <T> the type that the program uses
 * @param encode returns an array that is not modified afterwards
 * @param decode may keep the array
 */
public record Codec<T>(Function<T, byte[]> encode, Function<byte[], T> decode) {
    /** Any bytes. A call copies its arguments. */
    public static final Codec<byte[]> BYTES = new Codec<>(byte[]::clone, bytes -> bytes);
    /** UTF-8. Other bytes fail with {@link ErrorKind#REJECTED}, because writing them back would change them. */
    public static final Codec<String> TEXT = new Codec<>(Codec::utf8, Codec::text);

    static byte[] utf8(String text) {
        return text.getBytes(StandardCharsets.UTF_8);
    }

    private static String text(byte[] bytes) {
        String text = new String(bytes, StandardCharsets.UTF_8);
        if (text.indexOf('\uFFFD') >= 0 && !Arrays.equals(utf8(text), bytes)) {
            throw new RondoException(ErrorKind.REJECTED, "a stored key or value is not UTF-8: use Codec.BYTES");
        }
        return text;
    }
}
