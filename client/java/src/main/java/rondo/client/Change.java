package rondo.client;

import java.util.Optional;

/**
 * The result of a conditional write to a register.
 *
 * @param <V> the type of values
 * @param isApplied false if the condition did not hold
 * @param current the value that the key has if the change was not applied
 * @param version the version of the register
 * @param receipt how the change was executed
 */
public record Change<V>(boolean isApplied, Optional<V> current, Version version, Receipt receipt) {}
