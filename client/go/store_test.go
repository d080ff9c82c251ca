package rondo_test

import (
	"context"
	"errors"
	"testing"

	rondo "rondo.example/rondo.git/client/go"
)

// failingStore fails all puts, and the puts of a batch.
type failingStore struct {
	rondo.Store
	err error
}

func (s failingStore) Put(context.Context, string, []byte, ...rondo.Option) (rondo.Written, error) {
	return rondo.Written{}, s.err
}

func (s failingStore) Batch(_ context.Context, ops []rondo.Op, _ ...rondo.Option) (results []rondo.Result, err error) {
	for _, op := range ops {
		result := rondo.Result{Entry: rondo.Entry{Values: [][]byte{[]byte(op.Key())}}}
		if op.Operation() == "put" && op.Value() != nil {
			result, err = rondo.Result{Err: s.err}, s.err
		}
		results = append(results, result)
	}
	return results, err
}

func TestAProgramCanFakeAStoreAndItsErrors(t *testing.T) {
	for _, c := range []struct {
		err                    *rondo.Error
		isUnknown, isRetryable bool
		text                   string
	}{
		{rondo.NewOutcomeUnknown(rondo.ErrNoAnswer), true, true, "rondo: no_answer; the write may have happened"},
		{rondo.NewError(rondo.ErrBadKey), false, false, "rondo: bad_key"},
	} {
		var store rondo.Store = failingStore{err: c.err}
		_, err := store.Put(ctx, "a", nil)
		if errors.Is(err, rondo.ErrOutcomeUnknown) != c.isUnknown || rondo.IsRetryable(err) != c.isRetryable ||
			!errors.Is(err, c.err.Kind) || err.Error() != c.text {
			t.Error(err)
		}
		results, _ := store.Batch(ctx, []rondo.Op{rondo.GetOp("a"), rondo.PutOp("b", []byte("1"), nil)})
		if string(results[0].Entry.Value()) != "a" || results[1].Err != err {
			t.Error(results)
		}
	}
}
