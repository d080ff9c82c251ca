"""Uses a node as generated clients of gRPC do: grpc_client.py PROTO ADDRESS [CA-FILE USER PASSWORD]."""

import base64
import importlib
import pathlib
import sys
import tempfile

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase
from grpc_tools import protoc

proto, address, *login = sys.argv[1:]
made = tempfile.mkdtemp()
folder = str(pathlib.Path(proto).parent)
assert protoc.main(["protoc", f"-I{folder}", f"--python_out={made}", f"--grpc_python_out={made}", proto]) == 0
sys.path.insert(0, made)
rondo = importlib.import_module("rondo_pb2")
services = importlib.import_module("rondo_pb2_grpc")


def code_of(call, message, **options):
    """The status of a call that must fail, its text, and its trailers."""
    try:
        answer = call(message, **options)
    except grpc.RpcError as error:
        return error.code(), error.details(), dict(error.trailing_metadata())
    raise AssertionError(f"{message} was answered: {answer}")


if login:
    ca, user, password = login
    channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(pathlib.Path(ca).read_bytes()))
    with grpc.insecure_channel(address) as stranger:
        status, _, _ = code_of(services.KVStub(stranger).Get, rondo.GetRequest(key=b"k"))
        assert status == grpc.StatusCode.UNAUTHENTICATED, status
    metadata = [("authorization", "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode())]
else:
    channel, metadata = grpc.insecure_channel(address), None
kv = services.KVStub(channel)


def ask(call, message):
    return call(message, metadata=metadata, timeout=20)


# One key.
written = ask(kv.Put, rondo.PutRequest(key=b"\x00k", value=b"one"))
assert written.done and written.versions == 1 and written.receipt.answered >= written.receipt.required, written
found = ask(kv.Get, rondo.GetRequest(key=b"\x00k", read=rondo.LEVEL_ALL))
assert list(found.values) == [b"one"] and found.context and not found.expires_at_ms, found
ask(kv.Put, rondo.PutRequest(key=b"\x00k", value=b"two", context=found.context, ttl_ms=3600_000))
found = ask(kv.Get, rondo.GetRequest(keyspace="default", key=b"\x00k"))
assert list(found.values) == [b"two"] and found.expires_at_ms, found
assert ask(kv.Delete, rondo.DeleteRequest(key=b"\x00k", context=found.context)).done
assert not ask(kv.Get, rondo.GetRequest(key=b"\x00k")).values
large = bytes(range(256)) * 4096
ask(kv.Put, rondo.PutRequest(key=b"large", value=large))
assert ask(kv.Get, rondo.GetRequest(key=b"large")).values[0] == large

# Registers.
register = {"keyspace": "registers", "key": b"leader"}
absent = rondo.Condition(nothing=True)
first = ask(kv.Put, rondo.PutRequest(**register, value=b"n1", only_if=absent))
assert first.done, first
second = ask(kv.Put, rondo.PutRequest(**register, value=b"n2", only_if=absent))
assert not second.done and second.found == b"n1", second
assert ask(kv.Put, rondo.PutRequest(**register, value=b"n2", context=first.context)).done
late = ask(kv.Put, rondo.PutRequest(**register, value=b"n3", context=first.context))
assert not late.done and late.found == b"n2", late
assert ask(kv.Delete, rondo.DeleteRequest(**register, only_if=rondo.Condition(value=b"n2"))).done
visits = {"keyspace": "registers", "key": b"visits"}
assert [ask(kv.Add, rondo.AddRequest(**visits, more=more)).sum for more in (5, -7)] == [5, -2]

# A batch is done in its order.
operations = [
    rondo.Operation(put=rondo.PutRequest(key=b"b", value=b"1")),
    rondo.Operation(get=rondo.GetRequest(key=b"b")),
    rondo.Operation(put=rondo.PutRequest(key=b"b", value=b"2")),
    rondo.Operation(add=rondo.AddRequest(**visits, more=2)),
    rondo.Operation(get=rondo.GetRequest(keyspace="nowhere", key=b"b")),
    rondo.Operation(get=rondo.GetRequest(key=b"b")),
]
answers = ask(kv.Batch, rondo.BatchRequest(operations=operations)).answers
kinds = [answer.WhichOneof("answer") for answer in answers]
assert kinds == ["written", "get", "written", "added", "failure", "get"], answers
assert (answers[1].get.values[0], answers[5].get.values[0], answers[3].added.sum) == (b"1", b"2", 0), answers
assert answers[4].failure.code == grpc.StatusCode.NOT_FOUND.value[0], answers[4]

# Keys are listed page by page.
names = {b"list-%04d" % number for number in range(1500)}
puts = [rondo.Operation(put=rondo.PutRequest(key=name)) for name in names]
for part in (puts[:1000], puts[1000:]):
    ask(kv.Batch, rondo.BatchRequest(operations=part))
pages = list(ask(kv.Keys, rondo.KeysRequest(prefix=b"list-")))
listed = [key for page in pages for key in page.keys]
assert len(pages) > 1 and sorted(listed) == sorted(names), len(listed)
rest = ask(kv.Keys, rondo.KeysRequest(prefix=b"list-", cursor=pages[0].cursor))
assert [key for page in rest for key in page.keys] == listed[len(pages[0].keys) :]

# A watch of keys, and a feed that resumes.
states = ask(kv.Watch, rondo.WatchRequest(keys=[b"watched:1"]))
assert not next(states).key.values and next(states).HasField("progress")
ask(kv.Put, rondo.PutRequest(key=b"watched:1", value=b"one"))
assert next(reply.key.values for reply in states if reply.HasField("key")) == [b"one"]
feed = ask(kv.Watch, rondo.WatchRequest(prefix=b"watched:"))
reset, state, loaded = next(feed), next(feed), next(feed)
assert reset.reset_begun and state.key.key == b"watched:1" and loaded.loaded.cursor, (reset, state, loaded)
ask(kv.Delete, rondo.DeleteRequest(key=b"watched:1"))
resumed = ask(kv.Watch, rondo.WatchRequest(prefix=b"watched:", cursor=loaded.loaded.cursor))
assert next(reply.key for reply in resumed if reply.HasField("key")).values == []
for stream in (states, feed, resumed):
    stream.cancel()
for wrong in (dict(cursor=loaded.loaded.cursor), dict(cursor="x"), dict(keys=[b"k"], prefix=b"k"), dict(part=1)):
    status, said, _ = code_of(lambda message: next(ask(kv.Watch, message)), rondo.WatchRequest(**wrong))
    assert status == grpc.StatusCode.INVALID_ARGUMENT, (wrong, status, said)

# What cannot be right is told.
for message, call, expected, words in [
    (rondo.GetRequest(), kv.Get, grpc.StatusCode.INVALID_ARGUMENT, "a key must have 1 to 4096 bytes"),
    (rondo.GetRequest(keyspace="nowhere", key=b"k"), kv.Get, grpc.StatusCode.NOT_FOUND, "default"),
    (rondo.PutRequest(key=b"k", only_if=absent), kv.Put, grpc.StatusCode.FAILED_PRECONDITION, "register keyspaces"),
    (rondo.PutRequest(key=b"k", value=bytes(1048577)), kv.Put, grpc.StatusCode.INVALID_ARGUMENT, "1048576"),
    (rondo.PutRequest(**register, only_if=rondo.Condition()), kv.Put, grpc.StatusCode.INVALID_ARGUMENT, "only_if"),
    (rondo.PutRequest(key=b"k", value=bytes(9 << 20)), kv.Put, grpc.StatusCode.INVALID_ARGUMENT, "8388613"),
    (rondo.BatchRequest(operations=[rondo.Operation()]), kv.Batch, grpc.StatusCode.INVALID_ARGUMENT, "operations[0]"),
]:
    status, said, trailers = code_of(call, message, metadata=metadata, timeout=20)
    assert status == expected and words in said, (message.SerializeToString()[:50], status, said)
    assert trailers.get("rondo-changed", "no") == "no", trailers
status, _, _ = code_of(channel.unary_unary("/rondo.v1.KV/Fly"), b"", metadata=metadata)
assert status == grpc.StatusCode.UNIMPLEMENTED, status

# Probes need no login. Reflection names the services.
health = health_pb2_grpc.HealthStub(channel)
assert health.Check(health_pb2.HealthCheckRequest()).status == health_pb2.HealthCheckResponse.SERVING
assert next(health.Watch(health_pb2.HealthCheckRequest(service="rondo.v1.KV"))).status == 1
if not login:
    described = ProtoReflectionDescriptorDatabase(channel).get_services()
    assert {"rondo.v1.KV", "grpc.health.v1.Health"} <= set(described), described
print("all as the specification says")
