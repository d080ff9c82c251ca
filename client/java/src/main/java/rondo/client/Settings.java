package rondo.client;

import java.util.concurrent.Executor;

/**
 * What the builder has configured. The listener and the hook may be null, and the rack may be empty.
 *
 * @param timeout the default of keyspaces, in nanoseconds
 * @param maxConnections 0 for the default
 */
record Settings(Access access, ClientListener listener, CallHook<?> hook, Executor callbacks, int attempts, String rack,
        long timeout, long memoryBytes, int maxConnections) {}
