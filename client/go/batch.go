package rondo

import (
	"context"
	"errors"
	"slices"
)

// Op is an operation of a batch; see [GetOp], [PutOp] and [DeleteOp].
type Op struct {
	op      opcode
	key     string
	value   []byte
	version Version
}

// GetOp reads a key.
func GetOp(key string) Op { return Op{op: opGet, key: key} }

// PutOp stores a value in place of those that version covers. The version may be nil.
func PutOp(key string, value []byte, version Version) Op { return Op{opPut, key, value, version} }

// DeleteOp deletes the values that version covers, or the key if version is nil.
func DeleteOp(key string, version Version) Op { return Op{opDelete, key, nil, version} }

// Operation returns get, put or delete, or "" for the zero value.
func (o Op) Operation() string {
	if o.op == 0 {
		return ""
	}
	return (&operation{op: o.op}).name()
}

// Key returns the key.
func (o Op) Key() string { return o.key }

// Value returns the value of a put, or nil.
func (o Op) Value() []byte { return o.value }

// Result is the outcome of one [Op].
type Result struct {
	Entry   Entry   // of a get
	Written Written // of a put or delete
	Err     error
}

// Batch runs operations concurrently, and returns their results in the same order. Each succeeds or fails by itself,
// and they take effect in any order. The error is the first one among the results.
func (k *Keyspace) Batch(ctx context.Context, ops []Op, options ...Option) ([]Result, error) {
	call := CallInfo{Operation: "batch", Keyspace: k.name, Items: len(ops)}
	results, err := serveCall(ctx, k.client, call, func(ctx context.Context) ([]Result, error) {
		c := k.begin(ctx, options)
		return c.batch(ctx, ops)
	})
	if results == nil && errors.Is(err, ErrClosed) {
		results = slices.Repeat([]Result{{Err: err}}, len(ops))
	}
	return results, err
}

func (c *call) batch(ctx context.Context, ops []Op) ([]Result, error) {
	all := make([]operation, len(ops))
	var prepared []*operation
	// sharedErr fails all further operations.
	var sharedErr *Error
	if c.client.backlog.admit(c.began) {
		defer c.client.backlog.leave()
	} else {
		sharedErr = errBacklog()
	}
	for i, op := range ops {
		o := &all[i]
		*o = operation{op: op.op, key: op.key, value: op.value, version: op.version}
		if op.op == 0 {
			return nil, failure(ErrBadInput, "operation %d is empty: use GetOp, PutOp or DeleteOp", i)
		}
		// The look-up of an unknown keyspace is a request, so it is not repeated for each operation.
		if o.result.err = sharedErr; sharedErr != nil {
			continue
		}
		if o.result.err = c.prepare(ctx, o); o.result.err == nil && !o.skip() {
			prepared = append(prepared, o)
		} else if o.result.err != nil && o.result.err.Kind != ErrBadInput {
			sharedErr = o.result.err
		}
	}
	c.runFrames(ctx, prepared)
	if slices.ContainsFunc(prepared, func(o *operation) bool { return o.result.err == nil }) {
		c.onSuccess()
	}
	for _, o := range prepared {
		c.release(ctx, o)
	}
	results := make([]Result, len(ops))
	var first error
	for i := range all {
		o, r := &all[i], &results[i]
		c.report(ops[i].Operation(), o)
		if o.op == opGet {
			r.Entry, r.Err = o.result.Entry, o.result.err.orNil()
		} else {
			r.Written, r.Err = o.result.written()
		}
		if first == nil {
			first = r.Err
		}
	}
	return results, first
}
