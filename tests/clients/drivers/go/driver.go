// Drives the Go library for the conformance suite. ../../README.md has the protocol.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	millrace "millrace.invalid/client"
)

type object = map[string]any

type command struct {
	Ref, Concurrency, Max                           int
	Call                                            int64
	Op, Topic, Queue, Outcome, Reason, Method, Path string
	Token, CA, Cert, Key                            string
	URLs, Receipts                                  []string
	Idempotent, Look, Wrapped                       bool
	Ordered, Narrow                                 *bool
	Steps                                           []command
	Header, Names                                   string
	Timeout, Lease, Wait                            seconds
	Grace, Delay, Limit                             *seconds
	TokenFile                                       string   `json:"token_file"`
	RequestTimeout                                  seconds  `json:"request_timeout"`
	HandlerTimeout                                  seconds  `json:"handler_timeout"`
	BufferBytes                                     int      `json:"buffer_bytes"`
	FollowLeader                                    *bool    `json:"follow_leader"`
	UntilEmpty                                      bool     `json:"until_empty"`
	SlowDown                                        *bool    `json:"slow_down"`
	OnError                                         bool     `json:"on_error"`
	BatchMax                                        *int     `json:"batch_max"`
	BatchWait                                       *seconds `json:"batch_wait"`
	Body                                            json.RawMessage
	Event                                           struct {
		ID, Type, Source, Subject, Key, Traceparent, Tracestate string

		ContentType string `json:"content_type"`
		Delay       *seconds
		Extensions  object
		JSON, Text  *string
		Base64      []byte
	}
}

type seconds int64

func (s seconds) duration() time.Duration { return time.Duration(s) * time.Second }

// option gives the library a negative value for zero, which would mean its default.
func (s *seconds) option() time.Duration {
	if s == nil {
		return 0
	}
	if *s == 0 {
		return -1
	}
	return s.duration()
}

func isOff(option *bool) bool { return option != nil && !*option }

// ErrRefused is last, since other kinds match it too.
var kinds = []struct {
	name string
	err  error
}{
	{"InvalidArgument", millrace.ErrInvalidArgument}, {"BadAddress", millrace.ErrBadAddress},
	{"CertificateError", millrace.ErrCertificate}, {"AuthError", millrace.ErrAuth},
	{"Unavailable", millrace.ErrUnavailable}, {"OutcomeUnknown", millrace.ErrOutcomeUnknown},
	{"NotFound", millrace.ErrNotFound}, {"TooLarge", millrace.ErrTooLarge},
	{"QueueFull", millrace.ErrQueueFull}, {"RateLimited", millrace.ErrRateLimited},
	{"LeaseLost", millrace.ErrLeaseLost}, {"EarlierEventFailed", millrace.ErrEarlierEventFailed},
	{"HandlersStuck", millrace.ErrHandlersStuck}, {"Closed", millrace.ErrClosed},
	{"Refused", millrace.ErrRefused},
}

var (
	ctx        = context.Background()
	output     sync.Mutex
	numbers    atomic.Int64
	calls      sync.Map // From the number of a call to the channel for its `finish`.
	client     *millrace.Client
	worker     *millrace.Worker
	stopWorker context.CancelFunc
)

func main() {
	input := json.NewDecoder(os.Stdin)
	input.UseNumber()
	for {
		var c command
		if err := input.Decode(&c); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		obey(c)
	}
}

func emit(line object) {
	output.Lock()
	defer output.Unlock()
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
}

func (c command) reply(result any, err error) {
	if err == nil {
		emit(object{"ref": c.Ref, "ok": result})
		return
	}
	shown := object{"text": err.Error()}
	if details := new(millrace.Error); errors.As(err, &details) {
		shown["code"], shown["status"] = details.Code, optional(details.Status)
		shown["request_id"] = optional(details.RequestID)
		shown["pointer"] = optional(details.Pointer)
	}
	for _, kind := range kinds {
		if errors.Is(err, kind.err) {
			shown["kind"] = kind.name
			break
		}
	}
	emit(object{"ref": c.Ref, "error": shown})
}

func optional[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}

func obey(c command) {
	switch c.Op {
	case "connect":
		c.reply(nil, connect(c))
	case "ping":
		c.reply(nil, nil)
	case "publish":
		publish(c)
	case "work":
		work(c)
	case "stop":
		if c.Grace == nil {
			stopWorker()
		} else {
			worker.Stop(c.Grace.duration())
		}
		c.reply(nil, nil)
	case "status":
		c.reply(object{
			"running": worker.Running(), "connected": worker.Connected(), "paused": worker.Paused(),
		}, nil)
	case "counts":
		counts := worker.Counts()
		c.reply(object{"acks": counts.Acks, "nacks": counts.Nacks, "rejects": counts.Rejects}, nil)
	case "pause":
		worker.Pause()
		c.reply(nil, nil)
	case "resume":
		worker.Resume()
		c.reply(nil, nil)
	case "finish":
		order, _ := calls.LoadAndDelete(c.Call)
		order.(chan command) <- c
		c.reply(nil, nil)
	default:
		go func(client *millrace.Client) { c.reply(block(ctx, client, c)) }(client)
	}
}

func connect(c command) (err error) {
	config := millrace.Config{
		URLs: c.URLs, Token: c.Token, CAFile: c.CA, CertFile: c.Cert, KeyFile: c.Key,
		BufferBytes: c.BufferBytes,
		Timeout:     c.Timeout.duration(), RequestTimeout: c.RequestTimeout.duration(),
		DisableFollowLeader: isOff(c.FollowLeader),
	}
	if c.TokenFile != "" {
		config.TokenFunc = func(context.Context) (string, error) {
			text, err := os.ReadFile(c.TokenFile)
			return string(text), err
		}
	}
	client, err = millrace.NewClient(config)
	return err
}

func submit(ctx context.Context, client *millrace.Client, c command) (*millrace.Pending, error) {
	e := c.Event
	event := millrace.Event{
		ID: e.ID, Type: e.Type, Source: e.Source, Subject: e.Subject, Key: e.Key,
		ContentType: e.ContentType, Extensions: e.Extensions,
		Trace: millrace.Trace{Parent: e.Traceparent, State: e.Tracestate},
	}
	if e.Delay != nil {
		if event.Delay = e.Delay.duration(); event.Delay == 0 {
			event.Delay = millrace.NoDelay
		}
	}
	switch {
	case e.JSON != nil:
		event.Data = json.RawMessage(*e.JSON)
	case e.Text != nil:
		event.Data = *e.Text
	case e.Base64 != nil:
		event.Data = e.Base64
	}
	if c.Topic != "" {
		return client.Topic(c.Topic).PublishAsync(ctx, event)
	}
	return client.Queue(c.Queue).SendAsync(ctx, event)
}

func publish(c command) {
	pending, err := submit(ctx, client, c)
	if err != nil {
		c.reply(nil, err)
		return
	}
	go func() {
		it, err := pending.Wait(ctx)
		result := object{"id": it.ID, "sequence": it.Sequence, "duplicate": it.Duplicate}
		if c.Topic != "" {
			result["deliveries"] = it.Deliveries
		}
		c.reply(result, err)
	}()
}

func work(c command) {
	options := millrace.WorkerOptions{
		Concurrency: c.Concurrency, UntilEmpty: c.UntilEmpty, Grace: c.Grace.option(),
		Lease: c.Lease.duration(), HandlerTimeout: c.HandlerTimeout.duration(),
		DisableSlowdown: isOff(c.SlowDown),
	}
	if c.Ordered != nil {
		options.Ordered = *c.Ordered
		options.Unordered = !*c.Ordered
	}
	if c.OnError {
		hook := func(_ context.Context, message *millrace.Message, err error) {
			emit(object{"failure": err.Error(), "id": message.ID})
		}
		options.OnError = millrace.ErrorFunc(hook)
	}

	queue := client.Queue(c.Queue)
	scripted := handler{client, c.Queue}
	if c.BatchMax == nil {
		worker = queue.Worker(scripted.handleOne, options)
	} else {
		batches := millrace.BatchOptions{
			WorkerOptions: options, Max: *c.BatchMax, Wait: c.BatchWait.option(),
			DisableNarrowing: isOff(c.Narrow),
		}
		if batches.Max == 0 {
			batches.Max = -1 // Zero would mean the default.
		}
		worker = queue.BatchWorker(scripted.handleBatch, batches)
	}

	running, stop := context.WithCancel(ctx)
	stopWorker = stop
	go func(worker *millrace.Worker) { c.reply(nil, worker.Run(running)) }(worker)
}

// block makes the calls that wait for their result.
func block(ctx context.Context, client *millrace.Client, c command) (any, error) {
	queue := client.Queue(c.Queue)
	switch c.Op {
	case "flush":
		if c.Limit != nil {
			return report(client.FlushWithReport, *c.Limit)
		}
		return nil, client.Flush(ctx)
	case "close":
		if c.Limit != nil {
			return report(client.CloseWithReport, *c.Limit)
		}
		return nil, client.Close(ctx)
	case "receive":
		messages, err := queue.Receive(ctx, millrace.ReceiveOptions{
			Max: c.Max, Wait: c.Wait.duration(), Lease: c.Lease.duration(),
		})
		shown := []object{}
		for _, message := range messages {
			shown = append(shown, show(message))
		}
		return shown, err
	case "ack":
		return nil, queue.Ack(ctx, c.Receipts...)
	case "nack":
		if c.Delay != nil {
			return nil, queue.NackAfter(ctx, c.Delay.duration(), c.Reason, c.Receipts...)
		}
		return nil, queue.Nack(ctx, c.Reason, c.Receipts...)
	case "reject":
		return nil, queue.Reject(ctx, c.Reason, c.Receipts...)
	case "extend":
		return nil, queue.Extend(ctx, c.Lease.duration(), c.Receipts...)
	case "release":
		return nil, queue.Release(ctx, c.Receipts...)
	case "request":
		request := millrace.Request{Method: c.Method, Path: c.Path, Idempotent: c.Idempotent}
		request.Wait = c.Wait.duration()
		if name, value, ok := strings.Cut(c.Header, ": "); ok {
			request.Header = map[string][]string{name: {value}}
		}
		if c.Body != nil {
			request.Body = c.Body
		}
		var result json.RawMessage
		err := client.Do(ctx, request, &result)
		return result, err
	}
	return nil, errors.New("unknown op " + c.Op)
}

func report(call func(context.Context) (millrace.Report, error), limit seconds) (any, error) {
	limited, cancel := context.WithTimeout(ctx, limit.duration())
	defer cancel()
	it, err := call(limited)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	return object{"failed": it.Failed, "pending": it.Pending}, err
}

// handler does what the runner says, with the client and the queue of its worker.
type handler struct {
	client *millrace.Client
	queue  string
}

func (h handler) handleOne(ctx context.Context, message *millrace.Message) error {
	return h.handle(ctx, object{"message": show(message)}, message)
}

func (h handler) handleBatch(ctx context.Context, messages []*millrace.Message) error {
	var shown []object
	for _, message := range messages {
		shown = append(shown, show(message))
	}
	return h.handle(ctx, object{"messages": shown}, messages...)
}

func (h handler) handle(
	ctx context.Context, announcement object, messages ...*millrace.Message,
) error {
	number := numbers.Add(1)
	order := make(chan command, 1)
	calls.Store(number, order)
	announcement["call"] = number
	emit(announcement)

	var finish command
	select {
	case finish = <-order:
	case <-ctx.Done():
		emit(object{"cancelled": number})
		finish = <-order
	}

	for _, step := range finish.Steps {
		if err := h.take(ctx, step); err != nil {
			return err
		}
	}

	err := finish.outcome(messages)
	if err != nil && finish.Wrapped {
		// Like errors.Join of one error, which Go 1.19 lacks.
		return fmt.Errorf("%w", err)
	}
	return err
}

func (h handler) take(ctx context.Context, step command) error {
	if step.Op != "publish" {
		step.Queue = h.queue
		_, err := block(ctx, h.client, step)
		return err
	}

	pending, err := submit(ctx, h.client, step)
	if err == nil && step.Look {
		_, _ = pending.Wait(ctx)
	}
	return err
}

func named(id string, messages []*millrace.Message) *millrace.Message {
	for _, message := range messages {
		if message.ID == id {
			return message
		}
	}
	return nil
}

func (c command) outcome(messages []*millrace.Message) error {
	switch reason := errors.New(c.Reason); {
	case c.Outcome == "ack":
		return nil
	case c.Outcome == "reject" && c.Names != "":
		return millrace.RejectMessage(named(c.Names, messages), reason)
	case c.Outcome == "reject":
		return millrace.Reject(reason)
	case c.Outcome == "retry" && c.Delay != nil:
		return millrace.RetryAfter(c.Delay.duration(), reason)
	case c.Outcome == "retry":
		return millrace.Retry(reason)
	default:
		return reason
	}
}

var jsonType = regexp.MustCompile(`(?i)^[^;]*[/+]json\s*(;|$)`)

func show(m *millrace.Message) object {
	attributes := object{}
	for name, value := range m.Event {
		if name != "data" {
			attributes[name] = value
		}
	}
	shown := object{
		"id": m.ID, "type": m.Type, "source": m.Source, "subject": optional(m.Subject),
		"key": optional(m.Key), "content_type": optional(m.ContentType), "attributes": attributes,
		"traceparent": optional(m.Trace.Parent), "tracestate": optional(m.Trace.State),
		"receipt": m.Receipt, "sequence": m.Sequence, "receive_count": m.ReceiveCount,
	}
	switch {
	case m.Data == nil:
	case m.Event["data_base64"] != nil:
		shown["base64"] = m.Data
	case m.ContentType == "" || jsonType.MatchString(m.ContentType):
		shown["json"] = string(m.Data)
	default:
		shown["text"] = string(m.Data)
	}
	return shown
}
