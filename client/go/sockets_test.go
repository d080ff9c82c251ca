package rondo

import (
	"errors"
	"testing"
)

func TestANodeGetsItsPartOfTheBound(t *testing.T) {
	for _, c := range []struct{ files, chosen, own, all, share int64 }{
		{256, 0, 192, 4032, 3},
		{1 << 20, 0, 192, 4032, 48},
		{1 << 20, 4032, 192, 4032, 192},
		// A large node among small ones gets all that it needs.
		{2048, 0, 192, 352, 279},
	} {
		if share := (&socketBudget{files: c.files, chosen: c.chosen}).share(c.own, c.all); share != c.share {
			t.Errorf("%+v: %d", c, share)
		}
	}
}

func TestANegativeBoundOfConnectionsIsRefused(t *testing.T) {
	if err := WithMaxConnections(-1)(new(settings)); !errors.Is(err.orNil(), ErrBadInput) {
		t.Fatal(err)
	}
}
