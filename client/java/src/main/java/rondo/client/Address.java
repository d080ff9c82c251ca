package rondo.client;

import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A host and a port. The host is resolved anew for each connection. */
record Address(String host, int port) {
    private static final Pattern FORM = Pattern.compile(
            "(?:\\[([^\\]@]+)]|([^\\s:/,@\\[]+))(?::(\\d{1,5}))?|([0-9a-fA-F]*:[0-9a-fA-F]*:[0-9a-fA-F:]*)");

    /** Returns null unless the text is HOST or HOST:PORT. */
    static Address parse(String text) {
        Matcher parts = FORM.matcher(text.strip());
        if (!parts.matches()) {
            return null;
        }
        int port = parts.group(3) == null ? 7600 : Integer.parseInt(parts.group(3));
        String host = parts.group(parts.group(1) != null ? 1 : parts.group(2) != null ? 2 : 4);
        return port > 0xFFFF ? null : new Address(host, port);
    }

    @Override
    public String toString() {
        return (host.contains(":") ? "[" + host + "]" : host) + ":" + port;
    }
}
