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
    /** {@return the first value, if the key has one} In a keyspace of siblings, merge {@link #values} instead. */
    public Optional<V> value() {
        return values.isEmpty() ? Optional.empty() : Optional.of(values.get(0));
    }
}
