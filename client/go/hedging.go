package rondo

import (
	"sync"
	"sync/atomic"
	"time"
)

// hedgePolicy derives from the latencies of gets when to hedge one, and holds the budget for hedges. The zero value is
// ready.
type hedgePolicy struct {
	// delayNanos is 0 until enough gets have completed. averageNanos is a moving average of their latencies.
	delayNanos, averageNanos atomic.Int64

	mu sync.Mutex
	// debt falls by 1 with each get, and a hedge adds getsPerHedge.
	debt int
	// latencies is a histogram of recent gets. The last bucket takes all slower ones.
	latencies [hedgeDelayMax / 4 / latencyStep]int
	samples   int
}

func (h *hedgePolicy) delay() time.Duration {
	if nanos := h.delayNanos.Load(); nanos != 0 {
		return time.Duration(nanos)
	}
	return hedgeDelayMax
}

// silence is the time after which a node counts as silent. It grows with the distance of the cluster.
func (h *hedgePolicy) silence() time.Duration {
	return max(silentAfter, 4*time.Duration(h.averageNanos.Load()))
}

func (h *hedgePolicy) spend() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.debt+getsPerHedge > getsPerHedge*hedgesSavedMax {
		return false
	}
	h.debt += getsPerHedge
	return true
}

func (h *hedgePolicy) refund() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.debt = max(h.debt-getsPerHedge, 0)
}

// note records a completed get.
func (h *hedgePolicy) note(latency time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// The cap keeps one long stall from making the client patient with a hung node.
	h.averageNanos.Add((int64(min(latency, h.silence())) - h.averageNanos.Load()) / 8)
	h.debt = max(h.debt-1, 0)
	bucket := len(h.latencies) - 1
	h.latencies[min(latency/latencyStep, time.Duration(bucket))]++
	if h.samples++; h.samples < hedgeSamples {
		return
	}
	total := 0
	for _, count := range h.latencies {
		total += count
	}
	for slower := total / 10; bucket > 0 && h.latencies[bucket] <= slower; bucket-- {
		slower -= h.latencies[bucket]
	}
	p90 := latencyStep * time.Duration(bucket+1)
	h.delayNanos.Store(int64(max(4*p90, hedgeDelayMin)))
	for i := range h.latencies {
		h.latencies[i] /= 2
	}
	h.samples = 0
}
