package rondo

import (
	"errors"
	"testing"
)

func TestOneOfSeveralSiblingsIsNotTheValue(t *testing.T) {
	defer func() {
		if err, _ := recover().(error); !errors.Is(err, ErrConflict) {
			t.Errorf("Value ends with %v", err)
		}
	}()
	Entry{Values: [][]byte{[]byte("apples"), []byte("pears")}}.Value()
}
