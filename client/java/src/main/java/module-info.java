/** The client of rondo, a leaderless key-value store. Start at {@link rondo.client.RondoClient}. */
module rondo.client {
    exports rondo.client;
}
