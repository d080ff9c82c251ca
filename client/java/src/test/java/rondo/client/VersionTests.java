package rondo.client;

import static rondo.client.AllTests.connect;
import static rondo.client.AllTests.expect;
import static rondo.client.AllTests.expectError;

import java.util.List;
import java.util.Optional;

final class VersionTests {
    private final String address;

    VersionTests(String address) {
        this.address = address;
    }

    public void theStoredVersionOfAnAbsentKeyCoversNoLaterWrite() {
        try (RondoClient client = connect(RondoClient.builder(address))) {
            String key = Lease.randomId();
            var keys = client.keyspace("default");
            Version absent = Version.fromBytes(keys.get(key).version().toBytes());
            keys.put(key, "later");
            keys.delete(key, absent);
            keys.batch(List.of(Op.delete(key, absent), Op.delete(key, absent))).forEach(Result::written);
            expect(Optional.of("later"), keys.get(key).value());
            keys.delete(key, Version.fromBytes(Version.NONE.toBytes()));
            expect(Optional.empty(), keys.get(key).value());

            var registers = client.keyspace("registers");
            Version unwritten = Version.fromBytes(registers.get(key).version().toBytes());
            registers.put(key, "first", unwritten);
            expectError(ErrorKind.BAD_CONTEXT, () -> registers.put(key, "second", unwritten));
            expectError(ErrorKind.BAD_CONTEXT, () -> registers.delete(key, unwritten));
            expect(Optional.of("first"), registers.get(key).value());
        }
    }
}
