package rondo

import (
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
