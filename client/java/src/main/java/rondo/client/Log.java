package rondo.client;

import java.lang.System.Logger.Level;

/** Writes to the logger {@code rondo.client}. Its backend belongs to the program, so a failure there is ignored. */
final class Log {
    private static final System.Logger LOGGER = System.getLogger("rondo.client");

    private Log() {}

    /** The cause may be null. */
    static void write(Level level, String message, Throwable cause) {
        try {
            LOGGER.log(level, message, cause);
        } catch (Throwable ignored) {
            // There is no other place to report it.
        }
    }

    static void warn(String message, Throwable cause) {
        write(Level.WARNING, message, cause);
    }
}
