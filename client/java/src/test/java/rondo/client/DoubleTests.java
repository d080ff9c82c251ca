package rondo.client;

import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/** What a program needs to test itself without a cluster. */
final class DoubleTests {
    public void errorsAndResultsCanBeConstructed() {
        RondoException unknown = RondoException.outcomeUnknown(ErrorKind.NO_ANSWER, "no reply");
        RondoException busy = RondoException.of(ErrorKind.BUSY, "later").withRetryAfter(Duration.ofSeconds(1));
        expect(List.of(true, false, Duration.ofSeconds(1)),
                List.of(unknown.isOutcomeUnknown(), busy.isOutcomeUnknown(), busy.retryAfter()));
        expect(true, expectError(ErrorKind.NO_ANSWER, Result.failed(unknown)::written).isOutcomeUnknown());
        Written written = new Written(Version.NONE, 1, Receipt.NONE);
        expect(written, Result.of(written).written());
        expect(Optional.of("v"), Result.of(entry("v", 1)).entry().value());
    }

    public void oneOfSeveralSiblingsIsNotTheValue() {
        Entry<String> cart = new Entry<>(List.of("apples", "pears"), Version.NONE, Optional.empty(), Receipt.NONE);
        try {
            throw new AssertionError("it returns " + cart.value());
        } catch (IllegalStateException error) {
            expect(true, error.getMessage().contains("2 siblings"));
        }
    }

    public void operationsAndConditionsCanBeInspected() {
        Op<String, String> put = Op.put("k", "v", Version.ABSENT);
        expect(List.of("k", Optional.of("v"), Optional.of(Version.ABSENT)),
                List.of(put.key(), put.value(), put.replaced()));
        expect(List.of(Optional.empty(), Optional.empty()), List.of(Op.get("k").value(), Op.get("k").replaced()));
        Entry<String> absent = new Entry<>(List.of(), Version.ABSENT, Optional.empty(), Receipt.NONE);
        List<Entry<String>> states = List.of(absent, entry("v", 1), entry("w", 2));
        List<Condition<String>> conditions =
                List.of(Condition.absent(), Condition.value("v"), Condition.version(entry("", 2).version()));
        for (int i = 0; i < conditions.size(); i++) {
            expect(List.of(states.get(i)), states.stream().filter(conditions.get(i)::holdsFor).toList());
        }
    }

    private static Entry<String> entry(String value, int version) {
        Version numbered = Version.fromBytes(new byte[] {1, (byte) version});
        return new Entry<>(List.of(value), numbered, Optional.empty(), Receipt.NONE);
    }
}
