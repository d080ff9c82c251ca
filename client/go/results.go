package rondo

import "time"

// Version is the opaque causal context of a key: it names the values that a reply has seen. Pass it to [Replacing]
// for the same key. It may be stored, but not compared.
//
// An empty version means "no version". The version of a key that was read as absent is not empty: a delete with it
// deletes nothing, and a put with it replaces no sibling and no later value of a register.
type Version []byte

// coversNothing reports whether the version stands for the empty context of an absent key. No context of a node is a
// single zero byte.
func (v Version) coversNothing() bool { return len(v) == 1 && v[0] == 0 }

// context returns the bytes to send.
func (v Version) context() []byte {
	if v.coversNothing() {
		return nil
	}
	return v
}

// Receipt says how a request was executed.
type Receipt struct {
	Epoch       uint64 // of the topology
	Coordinator uint32 // the node's number
	Replicas    uint8  // N
	Required    uint8  // R or W
	Answered    uint8  // replicas that had answered by the time of the reply
	Strict      bool   // only the key's own replicas counted
}

// Entry is the state of a key. The caller owns its bytes.
type Entry struct {
	// Values is empty if the key is absent. Several values are siblings.
	Values  [][]byte
	Version Version
	// ExpiresAt is when the first of the values expires, or the zero time.
	ExpiresAt time.Time
	Receipt   Receipt
}

// Found reports whether the key has a value.
func (e Entry) Found() bool { return len(e.Values) > 0 }

// Value returns the value, or nil if the key is absent. It panics if the key has siblings, because none of them is the
// value. In a keyspace of siblings, merge Values or use [Keyspace.Update]. Keys of other keyspaces never have siblings.
func (e Entry) Value() []byte {
	if !e.Found() {
		return nil
	}
	if len(e.Values) > 1 {
		panic(failure(ErrConflict, "the key has %d siblings: merge Entry.Values, or use Update", len(e.Values)))
	}
	return e.Values[0]
}

// Written is the result of a put or delete, which is on disk at W nodes.
type Written struct {
	// Version covers this write. A write with it keeps the siblings that this writer has not seen.
	Version Version
	// Siblings is the number of values that the key has after the write.
	Siblings int
	Receipt  Receipt
}

// Change is the result of a conditional write to a register.
type Change struct {
	Applied bool
	// Current is the value that the key has if the change was not applied, or nil if the key is absent.
	Current []byte
	Version Version
	Receipt Receipt
}

type status byte

const (
	statusFound status = iota + 1
	statusNotFound
	statusStored
	statusRefused
	statusUnknown
	statusChanged
	statusConflict
)

// answer is one decoded DATA_REPLY, or the failure that took its place.
type answer struct {
	Entry
	status   status
	siblings int
	err      *Error
}

func (d *decoder) receipt() Receipt {
	return Receipt{d.u64(), d.u32(), d.u8(), d.u8(), d.u8(), d.u8()&1 != 0}
}

// answer decodes the answer to a request of the kind op, which the node at address has sent.
func (d *decoder) answer(op opcode, address string) (a answer) {
	a.status = status(d.u8())
	zero := d.take(1)
	d.require(string(zero) == "\x00")
	detail := d.number(6)
	a.Receipt = d.receipt()
	contextBytes, values := d.u32(), d.count(4)
	a.Version = d.take(int(contextBytes))
	if values > 0 {
		a.Values = make([][]byte, values)
	}
	for i := range a.Values {
		a.Values[i] = d.sized()
	}
	switch code := uint16(detail); a.status {
	case statusFound:
		d.require(op == opGet && values > 0)
		if detail != 0 {
			a.ExpiresAt = time.UnixMilli(int64(detail))
		}
	case statusNotFound:
		d.require(op == opGet && values == 0)
	case statusStored:
		d.require(op == opPut || op == opDelete)
		a.siblings = int(code)
	case statusChanged, statusConflict:
		d.require(op == opChange && values <= 1)
	case statusRefused:
		isBare := a.Receipt == Receipt{} && contextBytes == 0 && values == 0
		if d.require(isBare && 0 < code && int(code) < len(refusals)); !d.invalid {
			a.err = refusalWithDelay(code, address, time.Duration(detail>>16)*time.Millisecond)
		}
	case statusUnknown:
		a.err = failure(ErrUnacknowledged, "%d of %d replicas answered in time", a.Receipt.Answered, a.Receipt.Required)
		a.err.Address, a.err.outcomeUnknown = address, op.isWrite()
	default:
		d.require(false)
	}
	if contextBytes == 0 && values == 0 && (a.status == statusNotFound || a.status == statusConflict) {
		// The reply's own zero byte saves an allocation.
		a.Version = zero
	}
	return a
}

// written converts the answer to a put or delete, which in a keyspace of registers was sent as a change.
func (a answer) written() (Written, error) {
	switch {
	case a.err != nil:
		return Written{}, a.err
	case a.status == statusConflict:
		return Written{}, refusal(refusalBadContext, "")
	}
	return Written{a.Version, a.siblings, a.Receipt}, nil
}

func (a answer) change() (Change, error) {
	if a.err != nil {
		return Change{}, a.err
	}
	change := Change{Applied: a.status == statusChanged, Version: a.Version, Receipt: a.Receipt}
	if !change.Applied {
		change.Current = a.Value()
	}
	return change, nil
}
