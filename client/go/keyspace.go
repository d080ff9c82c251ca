package rondo

import (
	"context"
	"strconv"
)

// Keyspace sends requests to one keyspace. It is safe for concurrent use.
//
// A key has 1 to 4,096 bytes of any kind, and a value at most 1 MiB. The methods do not keep the slices that they are
// given. They retry by themselves within the [Timeout], and their errors are of type [*Error].
type Keyspace struct {
	client  *Client
	name    string
	options options
}

// Get reads a key. An absent key is not an error: see [Entry.Found].
func (k *Keyspace) Get(ctx context.Context, key string, options ...Option) (Entry, error) {
	return serveCall(ctx, k.client, k.info("get", key), func(ctx context.Context) (Entry, error) {
		c := k.begin(ctx, options)
		a := c.perform(ctx, operation{op: opGet, key: key})
		return a.Entry, a.err.orNil()
	})
}

// Put stores a value. In a keyspace of siblings it adds a sibling, unless it is [Replacing] the values that were read.
func (k *Keyspace) Put(ctx context.Context, key string, value []byte, options ...Option) (Written, error) {
	return serveCall(ctx, k.client, k.info("put", key), func(ctx context.Context) (Written, error) {
		c := k.begin(ctx, options)
		return c.perform(ctx, operation{op: opPut, key: key, value: value, version: c.version}).written()
	})
}

// Delete deletes a key, or only the values that it is [Replacing]. An absent key is not an error.
func (k *Keyspace) Delete(ctx context.Context, key string, options ...Option) (Written, error) {
	return serveCall(ctx, k.client, k.info("delete", key), func(ctx context.Context) (Written, error) {
		c := k.begin(ctx, options)
		return c.perform(ctx, operation{op: opDelete, key: key, version: c.version}).written()
	})
}

// Condition is what a register must hold for a change to be applied. The zero value always holds.
type Condition struct {
	kind     byte
	expected []byte
	version  Version
}

// IfAbsent holds if the key has no value.
func IfAbsent() Condition { return Condition{kind: ifAbsent} }

// IfValue holds if the key has this value.
func IfValue(value []byte) Condition { return Condition{kind: ifValue, expected: value} }

// IfVersion holds if the key has not been written since the reply that carried version.
func IfVersion(version Version) Condition { return Condition{kind: ifUnchanged, version: version} }

func (c Condition) change(key string, action byte, value []byte) operation {
	return operation{
		op: opChange, key: key, value: value, action: action,
		condition: c.kind, expected: c.expected, version: c.version,
	}
}

// PutIf atomically stores a value in a register if the condition holds. A failed condition is not an error: see
// [Change.Applied]. The change is applied at most once.
func (k *Keyspace) PutIf(
	ctx context.Context, key string, value []byte, condition Condition, options ...Option,
) (Change, error) {
	return serveCall(ctx, k.client, k.info("put_if", key), func(ctx context.Context) (Change, error) {
		c := k.begin(ctx, options)
		if c.keepsExpiry && condition.kind != ifAbsent {
			return c.putKeepingExpiry(ctx, key, value, condition).change()
		}
		return c.perform(ctx, condition.change(key, actionPut, value)).change()
	})
}

// DeleteIf is like [Keyspace.PutIf], but deletes the key.
func (k *Keyspace) DeleteIf(ctx context.Context, key string, condition Condition, options ...Option) (Change, error) {
	return serveCall(ctx, k.client, k.info("delete_if", key), func(ctx context.Context) (Change, error) {
		c := k.begin(ctx, options)
		return c.perform(ctx, condition.change(key, actionDelete, nil)).change()
	})
}

// Add adds to the decimal number in a register at most once, and returns the sum. An absent key counts as 0, and only
// then does a [TTL] apply. It fails with [ErrConflict] if the value or the sum is not an int64.
func (k *Keyspace) Add(ctx context.Context, key string, amount int64, options ...Option) (int64, error) {
	return serveCall(ctx, k.client, k.info("add", key), func(ctx context.Context) (int64, error) {
		c := k.begin(ctx, options)
		return c.perform(ctx, operation{op: opChange, key: key, action: actionAdd, amount: amount}).sum()
	})
}

func (k *Keyspace) info(operation, key string) CallInfo {
	return CallInfo{Operation: operation, Keyspace: k.name, Key: key}
}

func (a answer) sum() (int64, error) {
	if a.err != nil {
		return 0, a.err
	}
	if a.status == statusConflict {
		return 0, failure(ErrConflict, "the value %.40q is not a 64-bit integer, or the sum overflows", a.Value())
	}
	sum, err := strconv.ParseInt(string(a.Value()), 10, 64)
	if err != nil {
		return 0, &Error{Kind: ErrProtocol, message: "the node sent no sum", cause: err, outcomeUnknown: true}
	}
	return sum, nil
}
