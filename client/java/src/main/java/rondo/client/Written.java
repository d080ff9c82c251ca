package rondo.client;

/**
 * The result of a put or delete, which is on disk at W nodes. A delete with {@link Version#ABSENT} needs no request
 * outside of registers: it reports that version, no siblings and {@link Receipt#NONE}.
 *
 * @param version covers this write; a write with it keeps the siblings that this writer has not seen
 * @param siblings the number of values that the key has after the write
 * @param receipt how the write was executed
 */
public record Written(Version version, int siblings, Receipt receipt) {}
