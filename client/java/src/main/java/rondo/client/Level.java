package rondo.client;

/** The number of replicas that must answer a request. */
public final class Level {
    /** The keyspace's setting. */
    public static final Level DEFAULT = new Level(0);
    /** One replica. */
    public static final Level ONE = new Level(253);
    /** More than half of the replicas. */
    public static final Level QUORUM = new Level(254);
    /** All replicas. */
    public static final Level ALL = new Level(255);

    final int code;

    private Level(int code) {
        this.code = code;
    }

    /**
     * {@return the level of a certain number of replicas}
     *
     * @param replicas 1 to 250
     */
    public static Level of(int replicas) {
        RondoException.check(1 <= replicas && replicas <= 250, "a level has 1 to 250 replicas, not %d", replicas);
        return new Level(replicas);
    }
}
