package rondo.client;

import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;
import static rondo.client.Limits.MILLISECOND;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.IntStream;

final class UnitTests {
    private final Path golden;

    UnitTests(Path golden) {
        this.golden = golden;
    }

    public void tokensAreThoseOfTheNodes() throws IOException {
        // The vector of the wire page covers 65 to 96 bytes.
        String text = Files.readString(golden.resolve("token.txt"))
                + "default, 30313233343536373839616263646566*4: 6d6a81fa046e6cf0";
        List<MatchResult> vectors =
                Pattern.compile("(?m)^(\\S+), (\\w+)\\*?(\\d*): (\\w{16})").matcher(text).results().toList();
        expect(true, vectors.size() >= 18);
        for (MatchResult vector : vectors) {
            byte[] key = HexFormat.of().parseHex(
                    vector.group(2).repeat(Math.max(Integer.parseInt("0" + vector.group(3)), 1)));
            expect(vector.group(4),
                    HexFormat.of().toHexDigits(Xxh3.high128(Options.of(vector.group(1), 1).routedKey(key))));
        }
    }

    public void theDelayOfARefusalNamesItsQuota() {
        Map.of(20, "node is busy", 50, "exceeded its quota", 10_000, "suspended").forEach((millis, words) -> expect(
                true, RondoException.refusal(ErrorKind.BUSY, "n1", millis * MILLISECOND).getMessage().contains(words)));
    }

    public void cutOrChangedRepliesThrowNothingButMalformed() throws IOException {
        Map<String, Request.Parser<?>> parsers = Map.of(
                "found_siblings", (in, address) -> Answer.decode(in, Opcode.GET, address),
                "refused", (in, address) -> Answer.decode(in, Opcode.PUT, address),
                "topology_reply", (in, address) -> new Topology(in).preferenceList(0));
        for (var parser : parsers.entrySet()) {
            String digits =
                    Files.readString(golden.resolve("wire/" + parser.getKey() + ".hex")).replaceAll("#.*|\\s", "");
            byte[] body = HexFormat.of().parseHex(digits.substring(2 * Frames.HEADER_BYTES));
            for (int length = 0; length <= body.length; length++) {
                expect(length == body.length, isValid(parser.getValue(), body, length));
            }
            for (int bit = 0; bit < 8 * body.length; bit++) {
                byte[] changed = body.clone();
                changed[bit / 8] ^= (byte) (1 << bit % 8);
                isValid(parser.getValue(), changed, changed.length);
            }
        }
    }

    public void aDamagedCursorIsRefused() {
        long late = 9 * Limits.CURSOR_LAG;
        Map<Long, Long> times = Map.of(1L, late, 2L, 5L, 3L, late + 1);
        FeedCursor cursor = FeedCursor.of(7, 8, new FeedCursor.Watermark(3, 1), times, late + 2, Long.MAX_VALUE - 1);
        String text = cursor.toString();
        expect(cursor, FeedCursor.parse(text));
        expect(new FeedCursor.Watermark(3, 5), FeedCursor.parse(text + "\r\n").watermarkOf(2));
        expect(new FeedCursor.Watermark(3, late), FeedCursor.parse(text).watermarkOf(3));
        IntStream.range(0, text.length()).forEach(i -> {
            String changed = text.substring(0, i) + (text.charAt(i) == '0' ? '1' : '0') + text.substring(i + 1);
            expectError(ErrorKind.BAD_INPUT, () -> FeedOptions.resuming(changed));
            expectError(ErrorKind.BAD_INPUT, () -> FeedOptions.resuming(text.substring(0, i)));
        });
    }

    public void invalidSettingsAreRefused() {
        Map.of("n1", "n1:7600", " n1:1 ", "n1:1", "::1", "[::1]:7600", "[::1]:2", "[::1]:2")
                .forEach((text, address) -> expect(address, Address.parse(text).toString()));
        for (String text : List.of("", "http://n1:7600", "n1:1,n2:2", "n1:http", "n1:70000")) {
            expectError(ErrorKind.BAD_INPUT, () -> RondoClient.builder(text));
        }
        expectError(ErrorKind.BAD_INPUT, () -> RondoClient.builder());
        expectError(ErrorKind.BAD_INPUT, () -> RondoClient.builder("n1").login("a:b", ""));
        expectError(ErrorKind.BAD_INPUT, () -> RondoClient.builder("n1").caFile(golden.resolve("token.txt")));
        expectError(ErrorKind.REJECTED, () -> Codec.TEXT.decode().apply(new byte[] {-1}));
    }

    public void rareStallsDoNotLengthenTheHedgeDelay() {
        HedgePolicy policy = new HedgePolicy();
        IntStream.range(0, 8 * Limits.HEDGE_SAMPLES).forEach(get -> policy.note(get % 20 == 0 ? 15_000_000 : 700_000));
        expect(3 * MILLISECOND, policy.delay);
    }

    public void uselessHedgesStayWithinTheBudget() {
        HedgePolicy policy = new HedgePolicy();
        expect((long) Limits.HEDGES_SAVED_MAX, IntStream.range(0, 100).filter(i -> policy.spend()).count());
        policy.refund();
        expect(List.of(true, false), List.of(policy.spend(), policy.spend()));
    }

    public void aNodeIsOverdueThenSilentUntilItAnswers() {
        Health health = new Health();
        health.onRequest(Opcode.GET, 0);
        expect(2L, health.overdueBy(10, 8));
        expect(List.of(Health.State.ANSWERING, Health.State.SILENT),
                List.of(health.state(57, 8, 50), health.state(58, 8, 50)));
        health.onAnswer(Opcode.GET, 60);
        expect(Health.State.ANSWERING, health.state(9000, 8, 50));
        health.onRequest(Opcode.PUT, 9000);
        health.onLoss(Opcode.PUT, 9001);
        expect(Health.State.DOWN, health.state(9001, 8, 50));
    }

    public void anEmptyRetryBudgetRefillsWithTime() {
        RetryPolicy policy = new RetryPolicy(2, 0);
        RondoException busy = RondoException.refusal(ErrorKind.BUSY);
        long granted =
                IntStream.range(0, 5000).filter(i -> policy.delay(busy, false, 1, 0, Limits.SECOND) >= 0).count();
        expect(Limits.RETRIES_SAVED_MAX / 4L, granted);
        expect(true, policy.delay(busy, false, 1, 150 * MILLISECOND, Limits.SECOND) >= 0);
    }

    public void aBackoffLeavesTimeForItsRetry() {
        long ms = MILLISECOND;
        expect(900 * ms, RetryPolicy.fitDelay(900 * ms, 0, 1001 * ms));
        expect(451 * ms, RetryPolicy.fitDelay(900 * ms, 0, 902 * ms));
        expect(RetryPolicy.NEVER, RetryPolicy.fitDelay(150 * ms, 0, 152 * ms));
        expect(9 * ms, RetryPolicy.fitDelay(9 * ms, 0, 20 * ms));
        expect(0L, RetryPolicy.fitDelay(0, 0, 2 * ms));
        expect(50 * ms, RetryPolicy.fitDelay(50 * ms, 50 * ms, 60 * ms));
    }

    private static boolean isValid(Request.Parser<?> parser, byte[] body, int length) {
        try {
            Decoder in = new Decoder(body, 0, length);
            parser.parse(in, "");
            in.finish();
            return true;
        } catch (Decoder.Malformed expected) {
            return false;
        }
    }
}
