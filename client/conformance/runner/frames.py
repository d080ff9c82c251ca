"""Frames, and the golden files of the protocol."""

import struct
from collections.abc import Iterator
from pathlib import Path

GOLDEN = Path(__file__).resolve().parents[3] / "protocol/tests/golden"
OPCODES = {
    "HELLO": 0x01,
    "PING": 0x02,
    "TOPOLOGY": 0x03,
    "GET": 0x10,
    "PUT": 0x11,
    "DELETE": 0x12,
    "CHANGE": 0x13,
    "KEYS": 0x14,
    "CHANGES": 0x15,
    "WATCH_GET": 0x16,
    "BATCH_GET": 0x18,
    "BATCH_PUT": 0x19,
    "BATCH_DELETE": 0x1A,
    "BATCH_CHANGE": 0x1B,
}
NAMES = {code: name for name, code in OPCODES.items()}
DATA_REPLY, BATCH_REPLY, ERROR = 0x50, 0x58, 0x7F


def _crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


_CRC_TABLE = [_crc_of_byte(byte) for byte in range(256)]


def frame(opcode: int, request: int, body: bytes) -> bytes:
    header = struct.pack("<2sBBIII", b"RD", 1, opcode, len(body), request, 0)
    crc = 0xFFFFFFFF
    for byte in header + body:
        crc = crc >> 8 ^ _CRC_TABLE[(crc ^ byte) & 0xFF]
    return header + struct.pack("<I", crc ^ 0xFFFFFFFF) + body


def text(value: str) -> bytes:
    return bytes([len(value)]) + value.encode()


def golden(name: str) -> tuple[int, bytes]:
    """Returns the opcode and the body of a golden frame."""
    lines = (GOLDEN / f"wire/{name}.hex").read_text().splitlines()
    data = bytes.fromhex("".join(line.partition("#")[0] for line in lines))
    return data[3], data[20:]


def without_choices(name: str, body: bytes) -> bytes:
    """Blanks the fields whose values a client may choose."""
    fields = {"CHANGES": [(8, 4)], "KEYS": [(4, 4), (9 + body[8], 10)]}.get(name, [(4, 4)])
    if name == "CHANGE":
        fields.append((change_id_offset(body), 16))
    blanked = bytearray(body)
    for offset, size in fields:
        blanked[offset : offset + size] = bytes(size)
    return bytes(blanked)


def change_id_offset(body: bytes) -> int:
    item = 8 + 8 * body[2]
    return item + 4 + int.from_bytes(body[item : item + 4], "little")


def token_vectors() -> Iterator[tuple[str, bytes, int]]:
    """Yields keyspace, key and token."""
    for line in (GOLDEN / "token.txt").read_text().splitlines():
        if not line.startswith("#"):
            keyspace, key, token = line.replace(",", "").replace(":", "").split()
            digits, _, times = key.partition("*")
            yield keyspace, bytes.fromhex(digits) * int(times or 1), int(token, 16)
