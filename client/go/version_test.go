package rondo

import (
	"encoding/json"
	"errors"
	"testing"
)

func TestTheVersionOfAnAbsentKeyCoversNoLaterWrite(t *testing.T) {
	for _, keyspace := range []string{"default", "carts", "registers"} {
		node := startFakeNode(t)
		keys := node.keyspace(t, keyspace)
		var restored Version
		must(0, json.Unmarshal(must(json.Marshal(must(keys.Get(ctx, "a")).Version)), &restored))
		ofBatch := must(keys.Batch(ctx, []Op{GetOp("a")}))[0].Entry.Version
		must(keys.Put(ctx, "a", []byte("later")))
		for _, version := range []Version{restored, ofBatch} {
			for _, err := range []error{
				errorOf(keys.Delete(ctx, "a", Replacing(version))),
				errorOf(keys.Batch(ctx, []Op{DeleteOp("a", version)})),
			} {
				if (err != nil) != (keyspace == "registers") || err != nil && !errors.Is(err, ErrBadContext) {
					t.Error(keyspace, err)
				}
			}
		}
		if node.value("a") == nil {
			t.Error("the later value is deleted in", keyspace)
		}
		if must(keys.Delete(ctx, "a", Replacing(nil))); node.value("a") != nil {
			t.Error("a delete without a version has no effect in", keyspace)
		}
	}
}

func TestTheVersionOfAnAbsentKeyIsNeverSent(t *testing.T) {
	node := startFakeNode(t)
	carts, registers := node.keyspace(t, "carts"), node.keyspace(t, "registers")
	absent := must(carts.Get(ctx, "a")).Version
	must(carts.Put(ctx, "a", []byte("1"), Replacing(absent)))
	must(carts.Update(ctx, "b", func([][]byte) ([]byte, error) { return []byte("1"), nil }))
	must(registers.Put(ctx, "c", []byte("1"), Replacing(absent)))
	must(registers.PutIf(ctx, "d", []byte("1"), IfVersion(absent)))
	if _, err := registers.Put(ctx, "c", []byte("2"), Replacing(absent)); !errors.Is(err, ErrBadContext) {
		t.Error("a put has replaced a later value:", err)
	}
	for _, r := range append(node.received(opPut), node.received(opChange)...) {
		if item := r.items()[0]; len(item.context) > 0 || r.op == opChange && item.condition != ifUnchanged {
			t.Errorf("%+v", item)
		}
	}
}
