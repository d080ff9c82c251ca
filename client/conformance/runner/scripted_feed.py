"""The replies of scripted nodes to feeds. Each shard lists the keys of the token vectors, and none of them changes."""

import struct

from adapter import require
from frames import DATA_REPLY, token_vectors

CHANGES_REPLY = 0x52
PARTIAL, COMPLETE, EXPIRED = 1, 2, 3
NOW, LISTING = 1, 2
EPOCH_TOO_OLD = struct.pack("<HHI24x", 4, 18, 0)
# A feed with this prefix gets a scan for changes that ends only in epoch 2.
LONG_SCAN = b"scan-"
LONG_SCAN_WATERMARK = (2**40 + 2**20) << 16


class ScriptedFeeds:
    def __init__(self) -> None:
        self._issued = 0
        self._undone: set[int] = set()

    def undo(self, cursor: str) -> None:
        """Undoes only the latest watermark of a cursor, so a client notices the restore only if it shows that one."""
        node, latest = struct.unpack("<IQ", bytes.fromhex(cursor)[-16:-4])
        require(node == 2**32 - 1, "the cursor lacks the latest watermark")
        self._undone.add(latest)

    def reply(self, body: bytes, epoch: int, signature: int) -> tuple[int, bytes] | None:
        """Returns `None` for a long poll, which is never answered."""
        asked_epoch, wait = struct.unpack_from("<QI", body)
        position, rest = sized(body[12:])
        if asked_epoch != epoch or rest[0] != 2:
            return DATA_REPLY, EPOCH_TOO_OLD
        keyspace, rest = sized(rest[1:])
        prefix, rest = sized(rest)
        if prefix == LONG_SCAN and rest[44] != NOW:
            return long_scan(epoch, position, rest[45:61])
        first, start, signature = int.from_bytes(position or rest[:16], "little"), rest[44], signature % 2**16
        status, watermark, notices, position = COMPLETE, 0, [], b""
        if start == LISTING:
            keys = [(token, key) for name, key, token in token_vectors() if name.encode() == keyspace]
            for token, key in sorted((token, key) for token, key in keys if first <= token and key.startswith(prefix)):
                status, notices, position = PARTIAL, [key], (token + 1).to_bytes(16, "little")
                break
        elif start != NOW and (time := int.from_bytes(rest[53:61], "little")) in self._undone:
            status = EXPIRED if time % 2**16 == signature else COMPLETE
        elif start != NOW and wait:
            return None
        else:
            self._issued += 1
            watermark = (2**40 + self._issued) << 16 | signature
        return changes(epoch, position, notices, status, watermark)


def long_scan(epoch: int, position: bytes, watermark: bytes) -> tuple[int, bytes] | None:
    """Names the second key only if the client continues the scan, and then asks for what the shard has gained."""
    match epoch, position:
        case 1, b"":
            return changes(epoch, b"1", [], PARTIAL, 0)
        case 1, b"1":
            return changes(epoch, b"2", [b"scan-begun"], PARTIAL, 0)
        case 1, _:
            return DATA_REPLY, EPOCH_TOO_OLD
        case 2, b"1" | b"2":
            return changes(epoch, b"tail", [], PARTIAL, LONG_SCAN_WATERMARK)
        case 2, b"" if watermark == struct.pack("<QQ", 1, LONG_SCAN_WATERMARK):
            return changes(epoch, b"tail", [b"scan-gained"], COMPLETE, LONG_SCAN_WATERMARK)
    return None


def changes(epoch: int, position: bytes, keys: list[bytes], status: int, watermark: int) -> tuple[int, bytes]:
    out = struct.pack("<QBI", epoch, 0, len(position)) + position + struct.pack("<I", len(keys))
    out += b"".join(struct.pack("<I", len(key)) + key + bytes(8) for key in keys)
    return CHANGES_REPLY, out + struct.pack("<BBQ", 1, status, watermark)


def sized(data: bytes) -> tuple[bytes, bytes]:
    """Splits off a field with a length of four bytes."""
    end = 4 + int.from_bytes(data[:4], "little")
    return data[4:end], data[end:]
