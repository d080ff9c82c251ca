package rondo.client;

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

    Result(Entry<V> entry, Written written, RondoException error) {
        this.entry = entry;
        this.written = written;
        this.error = error;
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
