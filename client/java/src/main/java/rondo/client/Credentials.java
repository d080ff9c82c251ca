package rondo.client;

import static rondo.client.RondoException.check;

/** A user and its password. No method returns or prints the password. */
public final class Credentials {
    /** USER:PASSWORD, as HELLO has it. */
    final byte[] encoded;
    private final String user;

    private Credentials(String user, String password) {
        this.user = user;
        this.encoded = Codec.utf8(user + ":" + password);
    }

    /**
     * {@return the login of a user}
     *
     * @param user 1 to 64 bytes without a colon
     * @param password at most 256 bytes
     * @throws RondoException {@link ErrorKind#BAD_INPUT} for other arguments
     */
    public static Credentials of(String user, String password) {
        boolean isUser = !user.isEmpty() && !user.contains(":") && Codec.utf8(user).length <= Limits.USER_BYTES_MAX;
        check(isUser, "a user has 1 to 64 bytes without a colon", null);
        check(Codec.utf8(password).length <= Limits.PASSWORD_BYTES_MAX, "a password has at most 256 bytes", null);
        return new Credentials(user, password);
    }

    @Override
    public String toString() {
        return "Credentials[user=" + user + "]";
    }
}
