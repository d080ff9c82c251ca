package rondo.client;

import java.util.List;

/**
 * One page of a listing. A page before the last may have few keys, or none.
 *
 * @param <K> the type of keys
 * @param keys in no particular order
 * @param next the cursor of the next page, or 0 after the last; it is valid at every node and does not expire
 */
public record KeyPage<K>(List<K> keys, long next) {}
