package rondo.client;

import java.util.Objects;
import java.util.Optional;

/**
 * The outcome of one {@link Op}.
 *
 * @param <V> the type of values
 */
public final class Result<V> {
    private final Entry<V> entry;
    private final Written written;
    private final RondoException error;

    private Result(Entry<V> entry, Written written, RondoException error) {
        this.entry = entry;
        this.written = written;
        this.error = error;
    }

    /**
     * {@return the outcome of a successful get, for a test double}
     *
     * @param <V> the type of values
     * @param entry what was read
     */
    public static <V> Result<V> of(Entry<V> entry) {
        return new Result<>(Objects.requireNonNull(entry), null, null);
    }

    /**
     * {@return the outcome of a successful put or delete, for a test double}
     *
     * @param <V> the type of values
     * @param written what was written
     */
    public static <V> Result<V> of(Written written) {
        return new Result<>(null, Objects.requireNonNull(written), null);
    }

    /**
     * {@return the outcome of a failed operation, for a test double}
     *
     * @param <V> the type of values
     * @param error why it has failed
     */
    public static <V> Result<V> failed(RondoException error) {
        return new Result<>(null, null, Objects.requireNonNull(error));
    }

    /** {@return why the operation has failed, if it has} */
    public Optional<RondoException> error() {
        return Optional.ofNullable(error);
    }

    /** {@return the result of a get} Throws the error of a failed one. */
    public Entry<V> entry() {
        return require(entry, "the operation is not a get");
    }

    /** {@return the result of a put or delete} Throws the error of a failed one. */
    public Written written() {
        return require(written, "the operation is a get");
    }

    private <T> T require(T result, String otherwise) {
        if (result == null) {
            throw error != null ? Pending.rethrown(error) : new IllegalStateException(otherwise);
        }
        return result;
    }
}
