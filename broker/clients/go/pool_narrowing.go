package millrace

// So many failed calls in a row suggest an outage, in which further calls would fail too.
const narrowingFailuresMax = 30

// narrowing divides a failed batch into parts, until its bad messages are alone.
type narrowing struct {
	parts    [][]*job // Those that the handler has yet to get again. The next is the last.
	failures int      // The calls in a row that have failed.
}

// isLastChance reports whether one more failure ends the narrowing of the batch.
func (b *batch) isLastChance() bool {
	return b.narrowing != nil && b.narrowing.failures >= narrowingFailuresMax
}

func (n *narrowing) repeat(jobs []*job) { n.parts = append(n.parts, jobs) }

func (n *narrowing) halve(jobs []*job) {
	middle := (len(jobs) + 1) / 2
	n.parts = append(n.parts, jobs[middle:], jobs[:middle])
}

// takeNextPart returns the messages of the next call, or nil if all have a verdict.
func (b *batch) takeNextPart(isOrdered bool) []*job {
	if b.isLastChance() {
		return farthest(filter(b.jobs, (*job).isOpen), isOrdered)
	}

	for n := b.narrowing; len(n.parts) > 0; {
		last := len(n.parts) - 1
		part := filter(n.parts[last], (*job).isOpen)
		n.parts = n.parts[:last]
		if len(part) > 0 {
			return part
		}
	}
	return nil
}

// farthest returns a part with the last message that overtakes none of its key. Its call tells an
// outage from a stretch of bad messages.
func farthest(jobs []*job, isOrdered bool) (part []*job) {
	earlierKeys := map[string]bool{}
	for at, j := range jobs {
		if !isOrdered || !earlierKeys[j.key] {
			part = jobs[at : at+1]
		}
		earlierKeys[j.key] = true
	}
	return part
}
