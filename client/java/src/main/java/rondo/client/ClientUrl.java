package rondo.client;

import static rondo.client.RondoException.check;

import java.io.ByteArrayOutputStream;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The parts of a client's URL. Those that it lacks are null. No error quotes the URL, because a mistake can put the
 * password into any part. {@link java.net.URI} does, and it parses neither lists of hosts nor underscores in a name.
 */
final class ClientUrl {
    private static final Pattern FORM =
            Pattern.compile("(?i)(rondos?)://(?:([^/?#:]*)(?::([^/?#]*))?@)?([^/?#@]*)/?(?:\\?([^#@]*))?");
    private static final Set<String> PARAMETERS = Set.of("cacert", "rack", "timeout");
    private static final Pattern TIME = Pattern.compile("\\G(\\d{1,9}(?:\\.\\d{1,9})?)(ms|s|m)");
    private static final Map<String, Long> UNITS =
            Map.of("ms", Limits.MILLISECOND, "s", Limits.SECOND, "m", 60 * Limits.SECOND);

    final boolean hasTls;
    final String user;
    final String password;
    /** The addresses of each site. */
    final List<List<String>> sites;
    private final Map<String, String> parameters = new HashMap<>();

    ClientUrl(String text) {
        Matcher parts = FORM.matcher(text.strip());
        check(parts.matches(), "a URL has the form rondo://[USER[:PASSWORD]@]HOST[:PORT][,...][?NAME=VALUE&...]; %s",
                "percent-encode / ? # @ and % in its parts");
        hasTls = parts.group(1).toLowerCase(Locale.ROOT).equals("rondos");
        user = decode(parts.group(2));
        password = decode(parts.group(3));
        sites = Arrays.stream(parts.group(4).split(";", -1)).map(site -> List.of(site.split(",", -1))).toList();
        String query = parts.group(5);
        for (String parameter : query == null || query.isEmpty() ? List.<String>of() : List.of(query.split("&", -1))) {
            String[] sides = parameter.split("=", 2);
            check(sides.length == 2 && !sides[1].isEmpty(), "each parameter of a URL has the form NAME=VALUE", null);
            check(PARAMETERS.contains(sides[0]), "a URL has the parameters cacert, rack and timeout, not %s", sides[0]);
            check(parameters.put(sides[0], decode(sides[1])) == null, "the URL has the parameter %s twice", sides[0]);
        }
    }

    String caFile() {
        return parameters.get("cacert");
    }

    String rack() {
        return parameters.get("rack");
    }

    Duration timeout() {
        String text = parameters.get("timeout");
        if (text == null) {
            return null;
        }
        BigDecimal nanos = BigDecimal.ZERO;
        int end = 0;
        for (Matcher part = TIME.matcher(text); part.find(); end = part.end()) {
            nanos = nanos.add(new BigDecimal(part.group(1)).multiply(BigDecimal.valueOf(UNITS.get(part.group(2)))));
        }
        check(end == text.length(), "the timeout of a URL is a number with ms, s or m, such as 1.5s", null);
        return Duration.ofNanos(nanos.min(BigDecimal.valueOf(Long.MAX_VALUE)).longValue());
    }

    /** Replaces percent-encoded bytes. A plus sign stays, because passwords often have one. */
    private static String decode(String part) {
        if (part == null) {
            return null;
        }
        byte[] bytes = Codec.utf8(part);
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        for (int at = 0; at < bytes.length; at++) {
            if (bytes[at] != '%') {
                out.write(bytes[at]);
                continue;
            }
            boolean isEscape =
                    at + 2 < bytes.length && HexFormat.isHexDigit(bytes[at + 1]) && HexFormat.isHexDigit(bytes[at + 2]);
            check(isEscape, "a percent sign in a URL must be written as %%25", null);
            out.write(HexFormat.fromHexDigit(bytes[++at]) << 4 | HexFormat.fromHexDigit(bytes[++at]));
        }
        String text = out.toString(StandardCharsets.UTF_8);
        check(Arrays.equals(Codec.utf8(text), out.toByteArray()), "a part of the URL is not UTF-8", null);
        return text;
    }
}
