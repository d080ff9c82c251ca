package rondo

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestTheDelayOfARefusalNamesItsQuota(t *testing.T) {
	for _, c := range []struct {
		code  uint16
		delay time.Duration
		words string
	}{
		{2, 20 * time.Millisecond, "the node is busy"},
		{2, 50 * time.Millisecond, "exceeded its quota"},
		{2, 10 * time.Second, "suspended"},
		{17, 10 * time.Second, "keyspace has reached"},
	} {
		err := refusalWithDelay(c.code, "", c.delay)
		if !strings.Contains(err.Error(), c.words) || err.RetryAfter != c.delay {
			t.Errorf("code %d with %v: %v", c.code, c.delay, err)
		}
	}
}

func TestTheRefusalOfAStandbyIsARejectionOfItsOwn(t *testing.T) {
	node := startFakeNode(t)
	keys := node.keyspace(t, "default")
	for message, isStandby := range map[string]bool{standbyRefusal + " to be": true, "upgrade n2": false} {
		node.play(func(r *fakeRequest) bool {
			if r.op == opPut {
				r.reject(codeTooOld, message)
			}
			return r.op == opPut
		})
		err := early(t, inBackground(func() error { return errorOf(keys.Put(ctx, "a", nil)) }))
		if errors.Is(err, ErrStandby) != isStandby || !errors.Is(err, ErrRejected) ||
			err.(*Error).Kind != ErrRejected || IsRetryable(err) || errors.Is(err, ErrOutcomeUnknown) {
			t.Error(err)
		}
	}
	if err := NewStandbyRefusal(); !errors.Is(err, ErrStandby) || !errors.Is(err, ErrRejected) {
		t.Error(err)
	}
}
