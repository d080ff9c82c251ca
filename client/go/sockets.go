package rondo

import (
	"os"
	"sync/atomic"
	"time"
)

// socketsOfProcess counts the connections of all clients, open or being opened. They share the limit of open files.
var socketsOfProcess atomic.Int64

// purpose is what a connection is for. The harder it is to do without, the more of the open files it may take.
type purpose int

const (
	// forShortcut is a further connection to a node. It only saves a hop inside that node.
	forShortcut purpose = iota
	// forPolls is for long polls, which nodes do not forward.
	forPolls
	// forNode is the first connection to a node.
	forNode
)

// socketBudget decides whether a client may open another connection ("Connections are bounded" in docs/spec/wire.md).
type socketBudget struct {
	// files is the soft limit when the client was created.
	files int64
	// chosen is the bound that the program has set, or 0.
	chosen   int64
	ofClient atomic.Int64
	// refusedAt is when the system has last refused a socket, or nil.
	refusedAt atomic.Pointer[time.Time]
}

// share returns the part of the client's bound for a node that has own of all shards.
func (b *socketBudget) share(own, all int64) int64 {
	bound := min(b.chosen, b.files)
	if bound == 0 {
		bound = min(connectionsMax, b.files/4)
	}
	return bound * max(own, 1) / max(all, 1)
}

// admit counts a connection until release, unless the process has too many for that purpose.
func (b *socketBudget) admit(use purpose) bool {
	ceiling, refusedAt := b.pollsMax(), b.refusedAt.Load()
	switch {
	case use == forShortcut && refusedAt != nil && time.Since(*refusedAt) < shortagePause:
		return false
	case use == forShortcut && b.chosen == 0:
		ceiling = b.files / 4
	case use == forNode:
		ceiling = b.files / 8 * 7
	}
	for {
		open := socketsOfProcess.Load()
		if open >= ceiling && (use != forNode || b.ofClient.Load() >= connectionsGranted) {
			return false
		}
		if socketsOfProcess.CompareAndSwap(open, open+1) {
			b.ofClient.Add(1)
			return true
		}
	}
}

func (b *socketBudget) release() {
	socketsOfProcess.Add(-1)
	b.ofClient.Add(-1)
}

// refusal is the error for a connection that admit has refused.
func (b *socketBudget) refusal(address string) *Error {
	err := failure(ErrUnreachable, "no socket is available: the clients of this process use %d of its %d open files, "+
		"and a watch or feed needs one for each shard that it follows: raise `ulimit -n`", socketsOfProcess.Load(), b.files)
	err.Address, err.isShortage = address, true
	return err
}

// checkFeed fails if a feed of so many shards cannot have its connections, even alone. It would otherwise take all that
// it can get, and retry the others without end.
func (b *socketBudget) checkFeed(shards int64) *Error {
	if shards <= b.pollsMax() {
		return nil
	}
	return failure(ErrRejected, "a feed needs a connection to each of %d shards, and the process has %d open files: "+
		"raise `ulimit -n` to %d", shards, b.files, 2*shards)
}

func (b *socketBudget) pollsMax() int64 { return b.files / 4 * 3 }

// onShortage notes that the system has refused a socket.
func (b *socketBudget) onShortage() {
	now := time.Now()
	b.refusedAt.Store(&now)
}

// shortageOr returns the cause if the process has no descriptor left, and otherwise err. A resolver without a
// descriptor reports an unknown name, so its error does not tell.
func shortageOr(err error) error {
	file, cause := os.Open(os.DevNull)
	if cause == nil {
		_ = file.Close()
	} else if isShortage(cause) {
		return cause
	}
	return err
}
