package rondo

import "sync/atomic"

// replyMemory bounds the bytes that a watch or feed has read, but not yet delivered.
//
// The size of a value is unknown until it arrives. So a reply beyond the bound is dropped, and its key is read again.
// To keep that rare, large replies reduce the number of reads in flight.
type replyMemory struct {
	// held is shared with the goroutines of the reads. The other fields belong to the one that iterates.
	held atomic.Int64
	// handled is the part of held that has become events.
	handled int
	// recentBytes is a decaying maximum of the sizes of replies.
	recentBytes int
}

// errDropped stands for a reply that did not fit. It is not a failure of the node.
var errDropped = failure(ErrReplyFull, "the consumer has not taken the earlier events")

// reserve returns false if the reply must be dropped.
func (m *replyMemory) reserve(bytes int) bool {
	if held := m.held.Add(int64(bytes)); held > undeliveredBytesMax && held > int64(bytes) {
		m.held.Add(-int64(bytes))
		return false
	}
	return true
}

func (m *replyMemory) onHandled(bytes int, isKept bool) {
	if m.recentBytes = max(bytes, m.recentBytes-m.recentBytes/8); isKept {
		m.handled += bytes
	}
}

// onDelivered is called when the consumer has taken all events.
func (m *replyMemory) onDelivered() {
	m.held.Add(-int64(m.handled))
	m.handled = 0
}

// readsPerShard leaves half of the memory for the events that are being delivered.
func (m *replyMemory) readsPerShard(shards int) int {
	return min(max(undeliveredBytesMax/2/max(shards, 1)/max(m.recentBytes, 1), 1), readsPerShardMax)
}
