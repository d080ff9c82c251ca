"""The role of a scripted cluster among several sites."""

import struct
from dataclasses import dataclass, field

from frames import text

ROLES = {"primary": 1, "paused": 2, "fenced": 3, "standby": 4}
READS = ("GET", "BATCH_GET", "KEYS", "CHANGES", "WATCH_GET")
WRITES = ("PUT", "DELETE", "CHANGE", "BATCH_PUT", "BATCH_DELETE", "BATCH_CHANGE")


@dataclass
class ScriptedSite:
    role: str = "primary"
    term: int = 0
    related: list[int] = field(default_factory=list)
    # When the term began, whether it is a separate copy, and the cluster whose feeds continue.
    facts: tuple[int, bool, int | None] = (0, False, None)

    def end_of_hello(self) -> bytes:
        """What follows the topology in a HELLO_REPLY, with a move of keys and a sentence that a client must skip."""
        earlier = bytes(1 + 2 + 8) + text("scripted") + bytes(8 + 16 + 28)
        earlier += struct.pack("<BHIBI", 1, 500, 9, 0, 1) + text("All is well.")
        fields = (ROLES[self.role], self.term, since_offset(self.term), len(self.related), *self.related)
        return earlier + struct.pack(f"<BHQI{len(self.related)}Q", *fields) + self._facts()

    def _facts(self) -> bytes:
        began, is_separate, former = self.facts
        handover = b"\0" if former is None else struct.pack("<BQQQQ", 1, former, 0, 0, 1)
        return struct.pack("<Q?", began, is_separate) + handover

    def refusal(self, name: str, hello: bytes) -> bytes | None:
        """The body of the ERROR for the request `name`, on a connection that began with `hello`."""
        needs_primary = hello[8 + hello[5] + int.from_bytes(hello[6:8], "little") :] == b"\1"
        if self.role == "primary" or name not in WRITES + READS * needs_primary:
            return None
        message = b"this cluster is a standby, and takes no writes"
        return struct.pack("<HHH", 10, 0, len(message)) + message


def since_offset(term: int) -> int:
    return 2**63 + (term << 32)
