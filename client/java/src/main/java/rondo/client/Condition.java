package rondo.client;

import java.util.Arrays;
import java.util.Objects;

/**
 * What a register must hold for a change to be applied.
 *
 * @param <V> the type of values
 */
public final class Condition<V> {
    final int code;
    final V expected;
    final Version version;

    private Condition(int code, V expected, Version version) {
        this.code = code;
        this.expected = expected;
        this.version = Objects.requireNonNull(version);
    }

    /**
     * {@return the condition that the key has no value}
     *
     * @param <V> the type of values
     */
    public static <V> Condition<V> absent() {
        return new Condition<>(Operation.IF_ABSENT, null, Version.NONE);
    }

    /**
     * {@return the condition that the key has a certain value}
     *
     * @param <V> the type of values
     * @param expected is compared in its encoded form
     */
    public static <V> Condition<V> value(V expected) {
        return new Condition<>(Operation.IF_VALUE, Objects.requireNonNull(expected), Version.NONE);
    }

    /**
     * {@return the condition that the key has not been written since a reply}
     *
     * @param <V> the type of values
     * @param version that of the reply
     */
    public static <V> Condition<V> version(Version version) {
        return new Condition<>(Operation.IF_UNCHANGED, null, version);
    }

    /**
     * {@return whether the condition holds for a state, as a test double needs to know}
     *
     * @param current its value is compared with {@link Objects#deepEquals}, and its version byte by byte
     */
    public boolean holdsFor(Entry<V> current) {
        return switch (code) {
            case Operation.IF_ABSENT -> current.values().isEmpty();
            case Operation.IF_VALUE -> Objects.deepEquals(expected, current.value().orElse(null));
            default -> Arrays.equals(version.bytes, current.version().bytes);
        };
    }
}
