package millrace

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// How long a cancelled receive stays open for the next call. It is then old enough to be closed.
const adoptionTime = pollAgeMin

// ReceiveOptions are the options of [Queue.Receive].
type ReceiveOptions struct {
	Max   int           // The most messages to return, by default 1.
	Wait  time.Duration // How long to wait for the first.
	Lease time.Duration // By default the queue's visibility_seconds.
}

// Receive leases messages. Nothing extends these leases: a [Worker] does.
//
// No message is lost if ctx ends first. The next call with the same options takes the request
// over, or else its messages are released in the background, which [Client.Close] waits for.
func (q *Queue) Receive(ctx context.Context, options ReceiveOptions) ([]*Message, error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx)
	}
	setDefault(&options.Max, 1)
	key, wait, began := receiveKey{q.path, options}, options.Wait, time.Now()
	if call := q.client.orphans.adopt(key); call != nil {
		if !q.await(ctx, key, call) {
			return nil, interruptedAfter(ctx, call.lastFailure.Load())
		} else if len(call.messages) > 0 {
			return call.messages, nil
		}
		wait = greatest(wait-time.Since(began), 0)
	}
	call := q.startReceive(ctx, options, wait)
	if !q.await(ctx, key, call) {
		return nil, interruptedAfter(ctx, call.lastFailure.Load())
	}
	return call.messages, call.err.orNil()
}

// receiveCall is a plain receive with its retries. It can outlive its caller.
type receiveCall struct {
	body        receiveBody
	stop, abort context.CancelFunc // A stop lets a request finish unless it is a long poll.
	lastFailure atomic.Pointer[Error]
	done        chan struct{} // Closed when the fields below are set.

	messages      []*Message
	err           *Error
	mayHoldLeases bool // Only a repetition of the attempt can tell.
}

func (q *Queue) startReceive(
	caller context.Context, options ReceiveOptions, wait time.Duration,
) *receiveCall {
	requestCtx, abort := context.WithCancel(valuesOf{caller})
	retryCtx, stop := context.WithCancel(requestCtx)
	call := &receiveCall{
		body: receiveBody{Max: options.Max, Wait: seconds(wait), Lease: seconds(options.Lease)},
		stop: stop, abort: abort, done: make(chan struct{}),
	}
	if call.body.Wait > 0 {
		call.body.Attempt, requestCtx = newUUID(), retryCtx
	}
	go func() {
		defer close(call.done)
		defer abort()
		tries := q.client.retries(wait)
		tries.readOnly = true
		for call.err == nil {
			delivered, err := q.leases().receive(requestCtx, call.body, request{})
			if err == nil {
				call.messages, call.mayHoldLeases = delivered.messages, false
				return
			}
			call.lastFailure.Store(err)
			if call.body.Attempt != "" && (err.inDoubt || err.Status == 503) {
				call.mayHoldLeases = true
			}
			call.err = tries.after(retryCtx, err)
		}
	}()
	return call
}

// await reports whether the call is done. If ctx ends first, the call becomes an orphan.
func (q *Queue) await(ctx context.Context, key receiveKey, call *receiveCall) bool {
	select {
	case <-call.done:
		return true
	case <-ctx.Done():
	}
	if isClosed(call.done) {
		return true
	}
	o := &orphan{key: key, call: call, adopted: make(chan struct{})}
	q.client.orphans.add(o)
	isAwaited := q.client.addTask()
	go func() {
		if isAwaited {
			defer q.client.endTask()
		}
		q.releaseUnlessAdopted(o)
	}()
	return false
}

func (q *Queue) releaseUnlessAdopted(o *orphan) {
	client, call := q.client, o.call
	timer := time.NewTimer(adoptionTime)
	defer timer.Stop()
	select {
	case <-o.adopted:
	case <-call.done:
	case <-timer.C:
	case <-client.ctx.Done():
	}
	if !client.orphans.remove(o) {
		return
	}
	call.stop()
	select {
	case <-call.done:
	case <-client.ctx.Done():
		call.abort()
		<-call.done
	}
	if err := q.releaseAll(call); err != nil {
		const message = "a cancelled receive may have left messages leased"
		client.transport.log.warn(q.path, message, "queue", q.name, "error", err)
	}
}

// releaseAll returns what a finished call has leased.
func (q *Queue) releaseAll(call *receiveCall) *Error {
	ctx, messages, body := q.client.ctx, call.messages, call.body
	// With the broker away, there is no point in outlasting the leases.
	lease := time.Duration(body.Lease) * time.Second
	setDefault(&lease, defaultLease)
	tries := &retries{deadline: time.Now().Add(least(lease, q.client.transport.config.Timeout))}
	for body.Wait = 0; call.mayHoldLeases; {
		delivered, err := q.leases().receive(ctx, body, request{})
		if err == nil {
			messages = delivered.messages
			break
		}
		if err = tries.after(ctx, err); err != nil {
			return err
		}
	}
	var receipts []string
	for _, message := range messages {
		receipts = append(receipts, message.Receipt)
	}
	_, err := q.leases().settle(ctx, verdict{verb: "release"}, receipts, tries)
	return err
}

type receiveKey struct {
	path    string
	options ReceiveOptions
}

// orphan is a receive whose caller has left. Without adoption, a loop with short deadlines would
// compete with its own earlier polls.
type orphan struct {
	key     receiveKey
	call    *receiveCall
	adopted chan struct{}
}

type orphans struct {
	mu  sync.Mutex
	all map[*orphan]struct{}
}

func (s *orphans) add(o *orphan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*orphan]struct{}{}
	}
	s.all[o] = struct{}{}
}

func (s *orphans) adopt(key receiveKey) *receiveCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	for o := range s.all {
		if o.key == key {
			delete(s.all, o)
			close(o.adopted)
			return o.call
		}
	}
	return nil
}

// remove reports whether it was still an orphan.
func (s *orphans) remove(o *orphan) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.all[o]
	delete(s.all, o)
	return found
}
