package millrace

import (
	"context"
	"sync"
	"time"
)

// What the bookkeeping of an event and its caller's goroutine take, roughly.
const eventOverhead = 2048

// producer is the buffer of a client.
type producer struct {
	ctx       context.Context
	transport *transport
	entrance  chan struct{} // Callers wait for room in turn, so that a large event is not starved.
	room      chan struct{} // Wakes the caller whose turn it is.
	senders   sync.WaitGroup

	mu         sync.Mutex // Also guards the arrivals of each sender.
	byPath     map[string]*sender
	unfinished map[*Pending]struct{}
	bytes      int
	closed     bool
}

// entry is an event in the buffer. It is apart from Pending, which must not keep the body alive.
type entry struct {
	result    *Pending
	body      []byte
	key       string
	since     time.Time
	refusals  int
	notBefore time.Time
}

func (e *entry) size() int { return len(e.body) + eventOverhead }

func newProducer(ctx context.Context, t *transport) *producer {
	return &producer{
		ctx: ctx, transport: t, entrance: make(chan struct{}, 1), room: make(chan struct{}, 1),
		byPath: map[string]*sender{}, unfinished: map[*Pending]struct{}{},
	}
}

func (p *producer) add(ctx context.Context, path, key string, body []byte) (*Pending, *Error) {
	select {
	case p.entrance <- struct{}{}:
		defer func() { <-p.entrance }()
	case <-ctx.Done():
	}
	e := &entry{result: &Pending{done: make(chan struct{})}, body: body, key: key}
	for ctx.Err() == nil {
		if admitted, err := p.admit(path, e); err != nil {
			return nil, err
		} else if admitted {
			return e.result, nil
		}
		select {
		case <-p.room:
		case <-ctx.Done():
		}
	}
	return nil, interrupted(ctx)
}

func (p *producer) admit(path string, e *entry) (bool, *Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false, closedError()
	}
	if p.bytes > 0 && p.bytes+e.size() > p.transport.config.BufferBytes {
		return false, nil
	}
	e.since = time.Now()
	p.bytes += e.size()
	p.unfinished[e.result] = struct{}{}
	s := p.byPath[path]
	if s == nil {
		s = &sender{producer: p, path: path, arrived: make(chan struct{}, 1)}
		p.byPath[path] = s
		p.senders.Add(1)
		go s.run()
	}
	s.arrivals = append(s.arrivals, e)
	notify(s.arrived)
	return true, nil
}

// finish publishes the results that the entries have been given.
func (p *producer) finish(entries []*entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range entries {
		p.bytes -= e.size()
		delete(p.unfinished, e.result)
		close(e.result.done)
	}
	notify(p.room)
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

// close refuses new events, and waits for the results of the others.
func (p *producer) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	notify(p.room)
	p.senders.Wait()
}

func notify(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}
