package rondo

// nodeLimits holds the limits that a node states in its HELLO_REPLY.
type nodeLimits struct{ frameBodyBytes, keyBytes, valueBytes, contextBytes, batchItems, unanswered int }

// nodeLimits skips the longest timeout, because the node itself shortens a longer one.
func (d *decoder) nodeLimits() nodeLimits {
	next := func() int { return int(min(max(d.u32(), 1), statedLimitMax)) }
	limits := nodeLimits{next(), next(), next(), next(), next(), min(next(), unansweredMax)}
	d.take(4)
	return limits
}

// polls returns the number of long polls for one connection. It leaves capacity for pings.
func (l nodeLimits) polls() int { return l.unanswered - l.unanswered/8 }

// learnLimits records the limits of a node. Calls keep to the lowest of all nodes, because a retry may go to any.
func (c *Client) learnLimits(from *peer, lowest nodeLimits) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if from.stay != c.stay {
		return
	}
	from.limits = lowest
	for _, p := range c.peers {
		if l := p.limits; l != (nodeLimits{}) {
			lowest.frameBodyBytes = min(lowest.frameBodyBytes, l.frameBodyBytes)
			lowest.keyBytes = min(lowest.keyBytes, l.keyBytes)
			lowest.valueBytes = min(lowest.valueBytes, l.valueBytes)
			lowest.contextBytes = min(lowest.contextBytes, l.contextBytes)
			lowest.batchItems = min(lowest.batchItems, l.batchItems)
		}
	}
	c.limits.Store(&lowest)
}

func (l *nodeLimits) checkKey(key string) *Error {
	if key == "" || len(key) > l.keyBytes {
		return failure(ErrBadInput, "a key must have 1 to %d bytes, this one has %d", l.keyBytes, len(key))
	}
	return nil
}

func (l *nodeLimits) check(o *operation) *Error {
	if size := max(len(o.value), len(o.expected)); size > l.valueBytes {
		return failure(ErrBadInput, "a value must have at most %d bytes, this one has %d", l.valueBytes, size)
	}
	if len(o.version) > l.contextBytes {
		return failure(ErrBadInput, "a version has at most %d bytes, this one has %d", l.contextBytes, len(o.version))
	}
	return l.checkKey(o.key)
}
