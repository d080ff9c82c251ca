"""Nodes that store nothing, record all requests, and reply as a scenario tells them."""

import contextlib
import os
import random
import socket
import struct
import threading
import time
from dataclasses import dataclass, field

from frames import BATCH_REPLY, DATA_REPLY, ERROR, NAMES, frame, golden, text, token_vectors
from scripted_feed import ScriptedFeeds
from scripted_registers import ScriptedRegisters
from scripted_site import ScriptedSite

# An address of this process alone, so that no other program takes over a port that a scenario has closed.
HOST = f"127.{1 + os.getpid() % 250}.{1 + os.getpid() // 250 % 250}.252"
VERSION = 5
VNODE_BITS = 10
RACKS = "xxyyz" * 5
NODE_NAMES = [f"n{digit}" for digit in "0123456789abcdefghijk"]
REGISTERS = 3
OWN_CLUSTER, OTHER_CLUSTER = 7, 8
# The limits of a HELLO_REPLY, in their order.
LIMITS = dict(frame=8 << 20, key=4096, value=1 << 20, context=16448, batch=1024, unanswered=1024, timeout=60_000)
# The low 32 bits of XXH3-64 of each name.
NODE_IDS = [
    0xD91CF0E9, 0xD4B49B94, 0xCCBF4E82, 0xBD1CAC73, 0x777516A1, 0xAA8FAFDA, 0x6B2F1F72,
    0x554D1299, 0xAAB746BC, 0xF0278A76, 0x615C5462, 0xC9550A35, 0xDF747836, 0x3E70744E,
    0x18F2C0C8, 0xA46113A7, 0xA5D076D6, 0x8D68DACD, 0x7FA5E159, 0x4F88EA49, 0x98A552C4,
]  # fmt: skip
# What follows the first 8 bytes of a refusal that has more than the protocol allows.
REFUSAL_ENDINGS = {
    "receipt": struct.pack("<Q16x", 1),
    "context": struct.pack("<16xII5s", 5, 0, b"quota"),
    "value": struct.pack("<16xIII5s", 0, 1, 5, b"quota"),
    "trailer": struct.pack("<24x5s", b"quota"),
}


@dataclass
class Request:
    node: int
    shard: int
    name: str
    body: bytes
    # The node's clock at the arrival, in milliseconds.
    clock: int
    # The cluster that the node belonged to when the connection was opened.
    cluster: int


@dataclass
class Node:
    listener: socket.socket
    address: str
    connections: list[socket.socket] = field(default_factory=list)
    is_hung: bool = False
    # The code and the delay with which it refuses all gets, puts and changes, if it does.
    refusal: list[str] = field(default_factory=list)
    cluster: int = OWN_CLUSTER


class ScriptedCluster:
    def __init__(self, nodes: int, shards: int, replicas: int, policy: int, cluster: int, **limits: int) -> None:
        self.cluster = cluster
        self.site = ScriptedSite()
        self.limits = LIMITS | limits
        self.shards, self.replicas, self.epoch = shards, replicas, 1
        self.policies = {keyspace: policy for keyspace, _, _ in token_vectors()} | {"carts": 2, "registers": REGISTERS}
        self.feeds = ScriptedFeeds()
        self.registers: ScriptedRegisters | None = None
        # Connections that are not read any more wait for this.
        self.has_ended = threading.Event()
        self.requests: list[Request] = []
        self.violations: list[str] = []
        # By the name of a request: what happens to the next ones, and to all later ones.
        self.next: dict[str, list[list[str]]] = {}
        self.always: dict[str, list[str]] = {}
        self.held: list[tuple[socket.socket, bytes]] = []
        self.members = list(range(nodes))
        self.owners = random.Random(1).choices(self.members, k=1 << VNODE_BITS)
        self._began = time.monotonic()
        self._lock = threading.RLock()
        self.nodes = [self.listen(index) for index in self.members]

    def listen(self, index: int) -> Node:
        listener = socket.create_server((HOST, 0), backlog=1024)
        node = Node(listener, f"{HOST}:{listener.getsockname()[1]}", cluster=self.cluster)
        threading.Thread(target=self._accept, args=(index, node), daemon=True).start()
        return node

    def kill(self, index: int) -> None:
        with self._lock:
            node = self.nodes[index]
            for open_socket in [node.listener, *node.connections]:
                shut(open_socket)
            node.listener.close()

    def leave(self, index: int) -> None:
        with self._lock:
            self.members.remove(index)
            self.owners = random.Random(2).choices(self.members, k=1 << VNODE_BITS)
            self.epoch += 1

    def create_registers(self, keyspace: str) -> None:
        with self._lock:
            self.policies[keyspace] = REGISTERS
            self.epoch += 1

    def replace(self, indices: list[int], cluster: int) -> None:
        """Puts nodes of `cluster` at the addresses of these nodes."""
        with self._lock:
            for node in [self.nodes[index] for index in indices]:
                node.cluster = cluster
                for connection in node.connections:
                    shut(connection)

    def change_site(self, site: ScriptedSite) -> None:
        with self._lock:
            self.site = site
            self.epoch += 1

    def release(self) -> None:
        """Sends the held replies, the last one first."""
        with self._lock:
            while self.held:
                connection, reply = self.held.pop()
                with contextlib.suppress(OSError):
                    connection.sendall(reply)

    def preference_list(self, vnode: int) -> list[int]:
        met = list(dict.fromkeys(self.owners[vnode:] + self.owners[:vnode]))
        first = [node for i, node in enumerate(met) if RACKS[node] not in [RACKS[other] for other in met[:i]]]
        return first + [node for node in met if node not in first]

    def route_of_get(self, keyspace: str, vnode: int, rack: str) -> list[int]:
        route = self.preference_list(vnode)
        replicas = [] if self.policies[keyspace] == REGISTERS else route[: self.replicas]
        near = [node for node in replicas if RACKS[node] == rack][:1]
        return near + [node for node in route if node not in near]

    def clock(self) -> int:
        """The clock is beyond 32 bits, which deadlines drop."""
        return 2**32 - 20_000 + int((time.monotonic() - self._began) * 1000)

    def _accept(self, index: int, node: Node) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = node.listener.accept()
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with self._lock:
                    node.connections.append(connection)
                    if node.listener.fileno() < 0:
                        shut(connection)
                threading.Thread(target=self._serve, args=(index, node, connection), daemon=True).start()

    def _serve(self, index: int, node: Node, connection: socket.socket) -> None:
        shard, cluster, hello = 0, node.cluster, b""
        with contextlib.suppress(OSError), connection, connection.makefile("rb") as stream:
            while len(header := stream.read(20)) == 20:
                opcode, length, number = struct.unpack_from("<BII", header, 3)
                if len(body := stream.read(length)) < length:
                    return
                if opcode not in NAMES or frame(opcode, number, body) != header + body:
                    self.violations.append(f"an invalid frame with the header {header.hex()}")
                    return
                if NAMES[opcode] == "HELLO":
                    shard, hello = int.from_bytes(body[2:4], "little") % self.shards, body
                with self._lock:
                    request = Request(index, shard, NAMES[opcode], body, self.clock(), cluster)
                    self.requests.append(request)
                    if not node.is_hung and (error := self.site.refusal(request.name, hello)):
                        connection.sendall(frame(ERROR, number, error))
                        continue
                    behaviour = self._behaviour(node, request.name)
                    self._reply(connection, request, number, behaviour)
                if behaviour == ["stop-reading"]:
                    self.has_ended.wait()

    def _behaviour(self, node: Node, name: str) -> list[str]:
        if node.is_hung:
            return ["ignore"]
        if node.refusal and name in ("GET", "PUT", "CHANGE"):
            return ["refuse", *node.refusal]
        script = self.next.get(name)
        return script.pop(0) if script else self.always.get(name, ["normal"])

    def _reply(self, connection: socket.socket, request: Request, number: int, behaviour: list[str]) -> None:
        if behaviour[0] in ("ignore", "stop-reading"):
            return
        if behaviour[0] == "refuse" and request.name == "CHANGE":
            # The normal reply would change the stored register.
            connection.sendall(frame(DATA_REPLY, number, refusal(*behaviour[1:])))
            return
        if not (normal := self._normal(request, int(behaviour[1]) if behaviour[0] == "fits" else None)):
            return
        opcode, body = normal
        reply = frame(opcode, number, body)
        match behaviour:
            case ["normal"] | ["fits", _]:
                pass
            case ["golden", name]:
                opcode, body = golden(name)
                reply = frame(opcode, number, body)
            case ["refuse", code, *delay]:
                reply = frame(DATA_REPLY, number, refusal(code, *delay))
            case ["busy-with", extra]:
                reply = frame(DATA_REPLY, number, struct.pack("<HHI", 4, 2, 1) + REFUSAL_ENDINGS[extra])
            case ["error", code, ("closing" | "open") as kind]:
                error = struct.pack("<HHH", int(code), kind == "closing", 8) + b"scripted"
                reply = frame(ERROR, number if kind == "open" else 0, error)
            case ["hold", "refuse", code, *delay]:
                self.held.append((connection, frame(DATA_REPLY, number, refusal(code, *delay))))
                reply = b""
            case ["close"]:
                reply = b""
            case ["hold"]:
                self.held.append((connection, reply))
                reply = b""
            case ["trickle"]:
                for byte in reply[:-1]:
                    connection.sendall(bytes([byte]))
                    time.sleep(0.001)
                reply = reply[-1:]
            case ["cut"]:
                reply = reply[:-3]
            case ["garbage"]:
                reply = b"HTTP/1.1 400 Bad Request\r\n\r\n"
            case ["oversized"]:
                reply = reply[:4] + struct.pack("<I", 0xFFFFFFF0) + reply[8:]
            case ["damaged"]:
                reply = reply[:-1] + bytes([reply[-1] ^ 1])
            case ["other-id"]:
                reply = frame(opcode, number ^ 0x40000000, body)
            case ["other-opcode"]:
                reply = frame(0x42, number, bytes(8))
            case ["short"]:
                reply = frame(opcode, number, body[:-1])
            case ["long"]:
                reply = frame(opcode, number, body + b"\0")
            case ["patch", offset, digits]:
                patch = bytes.fromhex(digits)
                reply = frame(opcode, number, body[: int(offset)] + patch + body[int(offset) + len(patch) :])
            case _:
                self.violations.append(f"the scenario has an unknown behaviour: {behaviour}")
        connection.sendall(reply)
        if behaviour[-1] in ("close", "cut", "closing"):
            shut(connection)

    def _normal(self, request: Request, fitting: int | None) -> tuple[int, bytes] | None:
        """A get finds its own key as the value, a write succeeds, and a listing is empty.

        Only the first `fitting` items of a batch fit into the reply.
        """
        name, body = request.name, request.body
        receipt = struct.pack("<QI4B", self.epoch, NODE_IDS[request.node], 3, 2, 2, 1)

        def answer(status: int, *values: bytes) -> bytes:
            head = struct.pack("<HHI", status, status == 3, 0) + receipt + struct.pack("<II", 0, len(values))
            return head + b"".join(struct.pack("<I", len(value)) + value for value in values)

        def found(at: int) -> tuple[bytes, int]:
            length, keyspace = struct.unpack_from("<IH", body, at)
            return answer(1, body[at + 6 + keyspace : at + 4 + length]), at + 4 + length

        if name == "HELLO":
            node = NODE_IDS[request.node]
            head = (min(VERSION, body[1]), request.shard, self.shards, node, request.cluster, request.clock)
            limits = struct.pack("<7I", *self.limits.values())
            rest = text(NODE_NAMES[request.node]) + self._topology() + self.site.end_of_hello()
            return 0x41, struct.pack("<HHHxxIQQ", *head) + limits + rest
        if name == "PING":
            return 0x42, struct.pack("<Q", request.clock) + body
        if name == "TOPOLOGY":
            return 0x43, self._topology()
        if name == "KEYS":
            return 0x51, receipt + bytes(12)
        if name == "CHANGES":
            return self.feeds.reply(body, self.epoch, NODE_IDS[request.node] + request.shard)
        if name == "WATCH_GET":
            return 0x53, struct.pack("<QQ12x", 1, 1) + found(8)[0]
        if self.registers and name.removeprefix("BATCH_") in ("GET", "CHANGE"):
            return from_registers(self.registers, request, receipt)
        if name == "GET":
            return DATA_REPLY, found(8)[0]
        if name in ("PUT", "DELETE"):
            return DATA_REPLY, answer(3)
        if name == "CHANGE":
            return DATA_REPLY, answer(6, b"1")
        if not name.startswith("BATCH"):
            return DATA_REPLY, struct.pack("<HHI24x", 4, 2, 0)
        at = 12 + 8 * body[2]
        answers = body[at - 4 : at]
        for index in range(int.from_bytes(answers, "little")):
            item, at = found(at) if name == "BATCH_GET" else (answer(6 if name == "BATCH_CHANGE" else 3), at)
            answers += item if fitting is None or index < fitting else refusal("16")
        return BATCH_REPLY, answers

    def _topology(self) -> bytes:
        out = struct.pack("<QHHH18x", self.epoch, VNODE_BITS, len(self.members), len(self.policies))
        for index in self.members:
            out += struct.pack("<IHH", NODE_IDS[index], self.shards, 1)
            out += text(NODE_NAMES[index]) + text(RACKS[index]) + text(self.nodes[index].address)
        for name, policy in sorted(self.policies.items()):
            out += bytes([min(self.replicas, len(self.members)), 254, 254, 1, policy]) + text(name) + bytes(16)
        return out + b"".join(struct.pack("<H", self.members.index(owner)) for owner in self.owners)


def from_registers(registers: ScriptedRegisters, request: Request, receipt: bytes) -> tuple[int, bytes]:
    is_batch, at = request.name.startswith("BATCH"), 16 if request.body[2] else 8
    ttl, answers = int.from_bytes(request.body[8:at], "little"), request.body[at : at + 4 * is_batch]
    items = request.body[at + len(answers) :]
    while items:
        is_get = request.name.endswith("GET")
        answer, items = registers.get(items, receipt) if is_get else registers.change(items, receipt, ttl)
        answers += answer
    return BATCH_REPLY if is_batch else DATA_REPLY, answers


def refusal(code: str, delay: str = "0") -> bytes:
    return struct.pack("<HHI24x", 4, int(code), int(delay))


def shut(open_socket: socket.socket) -> None:
    with contextlib.suppress(OSError):
        open_socket.shutdown(socket.SHUT_RDWR)
