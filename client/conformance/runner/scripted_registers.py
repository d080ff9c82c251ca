"""The registers of scripted nodes: enough for locks. Values do not expire, and a repeated change is applied again."""

import struct
import time

from scripted_feed import sized

FOUND, NOT_FOUND, CHANGED, CONFLICT = 1, 2, 6, 7
ALWAYS, VALUE = 0, 3
PUT, ADD = 1, 3
# Milliseconds. A longer time to live means no expiry.
TTL_MAX = 2**47


class ScriptedRegisters:
    def __init__(self) -> None:
        # By routed key: the value, and its time of expiry in milliseconds since 1970, or 0.
        self._values: dict[bytes, tuple[bytes, int]] = {}

    def get(self, items: bytes, receipt: bytes) -> tuple[bytes, bytes]:
        """Returns the answer to the first item, and the remaining items."""
        key, rest = sized(items)
        value, expiry = self._values.get(key, (None, 0))
        return answer(NOT_FOUND if value is None else FOUND, expiry, receipt, value), rest

    def change(self, items: bytes, receipt: bytes, ttl: int) -> tuple[bytes, bytes]:
        """Returns the answer to the first item, and the remaining items."""
        key, rest = sized(items)
        _context, rest = sized(rest[24:])
        condition = rest[0]
        expected, rest = sized(rest[1:]) if condition == VALUE else (None, rest[1:])
        action = rest[0]
        operand, rest = sized(rest[1:]) if action == PUT else (rest[1:9], rest[9 if action == ADD else 1 :])
        value, expiry = self._values.get(key, (None, 0))
        if condition != ALWAYS and value != expected:
            return answer(CONFLICT, 0, receipt, value), rest
        if action == ADD:
            value = b"%d" % (int(value or 0) + int.from_bytes(operand, "little", signed=True))
            self._values[key] = value, expiry
        elif action == PUT:
            self._values[key] = operand, int(time.time() * 1000) + ttl if 0 < ttl < TTL_MAX else 0
        else:
            self._values.pop(key, None)
        return answer(CHANGED, 0, receipt, value if action == ADD else None), rest


def answer(status: int, expiry: int, receipt: bytes, value: bytes | None) -> bytes:
    head = struct.pack("<H", status) + expiry.to_bytes(6, "little") + receipt
    return head + (bytes(8) if value is None else struct.pack("<III", 0, 1, len(value)) + value)
