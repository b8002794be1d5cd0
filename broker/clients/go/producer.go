package millrace

import (
	"context"
	"sync"
	"time"
)

// What the bookkeeping of an event and its caller's goroutine take, roughly.
const eventOverhead = 2048

const reportedErrors = 10

// producer is the buffer of a client.
type producer struct {
	ctx       context.Context
	transport *transport
	senders   sync.WaitGroup

	mu         sync.Mutex // Also guards the arrivals, expected and bytes of each sender.
	byPath     map[string]*sender
	outside    map[string][]*entry // Events wait in turn, so that a large one is not starved.
	unfinished map[*Pending]struct{}
	bytes      int
	closed     bool
	failures   Report // Since the last report.
}

// entry is an event in the buffer. It is apart from Pending, which must not keep the body alive.
type entry struct {
	result    *Pending
	admitted  chan *Error // Gets nil when it enters the buffer, or why it never will.
	body      []byte
	key       string
	since     time.Time
	isBytes   bool
	refusals  int
	entered   time.Time
	refused   time.Time // For the first time.
	notBefore time.Time
}

func (e *entry) size() int { return len(e.body) + eventOverhead }

func newProducer(ctx context.Context, t *transport) *producer {
	return &producer{
		ctx: ctx, transport: t, outside: map[string][]*entry{},
		byPath: map[string]*sender{}, unfinished: map[*Pending]struct{}{},
	}
}

func (p *producer) add(ctx context.Context, path string, e *entry) (*Pending, *Error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx)
	}
	e.admitted = make(chan *Error, 1)
	p.mu.Lock()
	p.outside[path] = append(p.outside[path], e)
	p.admit(path)
	p.mu.Unlock()
	var err *Error
	select {
	case err = <-e.admitted:
	case <-ctx.Done():
		p.turnAway(path, func(other *entry) *Error {
			if other == e {
				return interrupted(ctx)
			}
			return nil
		})
		err = <-e.admitted // It may have entered meanwhile.
	}
	if err != nil {
		return nil, err
	}
	return e.result, nil
}

// turnAway fails the events that wait for room and for which the function has an error.
func (p *producer) turnAway(path string, errorFor func(*entry) *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var kept []*entry
	for _, e := range p.outside[path] {
		if err := errorFor(e); err != nil {
			e.admitted <- err
		} else {
			kept = append(kept, e)
		}
	}
	p.outside[path] = kept
	p.admit(path)
}

// admit lets in the events of a destination that fit. The caller holds mu.
func (p *producer) admit(path string) {
	line := p.outside[path]
	for at, e := range line {
		switch {
		case p.closed:
			e.admitted <- closedError()
		case p.hasRoom(path, e):
			p.enter(path, e)
		default:
			p.outside[path] = line[at:]
			return
		}
		line[at] = nil // The array must not keep the body alive.
	}
	delete(p.outside, path)
}

func (p *producer) hasRoom(path string, e *entry) bool {
	limit := p.transport.config.BufferBytes
	excess := p.bytes + e.size() - limit
	// A destination that holds little may exceed the limit, so that a stuck one blocks no other.
	s := p.byPath[path]
	holdsLittle := s == nil || s.bytes <= (limit-1)/32
	return p.bytes == 0 || excess <= 0 || (holdsLittle && excess <= limit)
}

func (p *producer) enter(path string, e *entry) {
	e.entered = time.Now()
	e.since = e.entered
	p.bytes += e.size()
	p.unfinished[e.result] = struct{}{}
	s := p.byPath[path]
	if s == nil {
		s = &sender{producer: p, path: path, arrived: make(chan struct{}, 1)}
		p.byPath[path] = s
		p.senders.Add(1)
		go s.run()
	}
	s.bytes += e.size()
	s.arrivals = append(s.arrivals, e)
	if len(s.arrivals) >= s.expected {
		notify(s.arrived)
	}
	e.admitted <- nil
}

// finish publishes the results that the entries have been given.
func (p *producer) finish(s *sender, entries []*entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range entries {
		p.bytes -= e.size()
		s.bytes -= e.size()
		delete(p.unfinished, e.result)
		if e.result.err != nil {
			if p.failures.Failed++; p.failures.Failed <= reportedErrors {
				p.failures.Errors = append(p.failures.Errors, e.result.err)
			}
		}
		close(e.result.done)
		e.result.owner.endSend(e.result)
	}
	for path := range p.outside {
		p.admit(path)
	}
}

func (p *producer) snapshot() []*Pending {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := make([]*Pending, 0, len(p.unfinished))
	for pending := range p.unfinished {
		all = append(all, pending)
	}
	return all
}

// report takes the failures since the last report, and counts the events without a result.
func (p *producer) report(awaited []*Pending) Report {
	p.mu.Lock()
	defer p.mu.Unlock()
	report := p.failures
	p.failures = Report{}
	for _, pending := range awaited {
		if !isClosed(pending.done) {
			report.Pending++
		}
	}
	return report
}

// refuseMore fails new events, and those that wait for room.
func (p *producer) refuseMore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for path := range p.outside {
		p.admit(path)
	}
}

func notify(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
