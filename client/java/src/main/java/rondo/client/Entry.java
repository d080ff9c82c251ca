package rondo.client;

import java.time.Instant;
import java.util.List;
import java.util.Optional;

/**
 * The state of a key.
 *
 * @param <V> the type of values
 * @param values empty if the key is absent; several values are siblings
 * @param version pass it to a put or delete to replace exactly these values
 * @param expiresAt when the first of the values expires
 * @param receipt how the read was executed
 */
public record Entry<V>(List<V> values, Version version, Optional<Instant> expiresAt, Receipt receipt) {
    /**
     * {@return the value, if the key has one} In a keyspace of siblings, merge {@link #values} instead.
     *
     * @throws IllegalStateException if the key has siblings, because none of them is the value
     */
    public Optional<V> value() {
        if (values.size() > 1) {
            throw new IllegalStateException(
                    "the key has " + values.size() + " siblings: merge values(), or use update()");
        }
        return values.isEmpty() ? Optional.empty() : Optional.of(values.get(0));
    }
}
