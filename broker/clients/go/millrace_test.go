// These tests cover what only Go has. The conformance suite covers the rest, and runs these too.
package millrace_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	millrace "millrace.invalid/client"
)

var background = context.Background()

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, err error, kinds ...error) {
	t.Helper()
	for _, kind := range kinds {
		if !errors.Is(err, kind) {
			t.Fatalf("got %v, expected %v", err, kind)
		}
	}
}

var ownGoroutine = regexp.MustCompile(`created by (millrace\S*/client\.|net/http\.\(\*Transport)`)

// connect also checks that closing the client leaves no goroutine.
func connect(t *testing.T, config millrace.Config) *millrace.Client {
	config.Logger = log.New(io.Discard, "", 0)
	client, err := millrace.NewClient(config)
	must(t, err)
	t.Cleanup(func() {
		must(t, client.Close(background))
		stacks := make([]byte, 1<<20)
		for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
			if dump := stacks[:runtime.Stack(stacks, true)]; !ownGoroutine.Match(dump) {
				return
			} else if time.Since(began) > 30*time.Second {
				t.Fatalf("goroutines are left:\n%s", dump)
			}
		}
	})
	return client
}

func newQueue(t *testing.T, config millrace.Config, body any) (*millrace.Client, string) {
	if os.Getenv("MILLRACE_SERVER") == "" {
		t.Skip("needs a broker in MILLRACE_SERVER")
	}
	client, name := connect(t, config), fmt.Sprint("go-", time.Now().UnixNano())
	create := millrace.Request{Method: "PUT", Path: "/v1/queues/" + name, Body: body}
	must(t, client.Do(background, create, nil))
	return client, name
}

func realQueue(t *testing.T, events ...millrace.Event) (*millrace.Client, *millrace.Queue) {
	client, name := newQueue(t, millrace.Config{}, struct{}{})
	for _, event := range events {
		_, err := client.Queue(name).Send(background, event)
		must(t, err)
	}
	return client, client.Queue(name)
}

// fakeBroker calls the function once a request has been read.
func fakeBroker(t *testing.T, serve http.HandlerFunc) []string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		serve(w, r)
	}))
	t.Cleanup(server.Close)
	return []string{server.URL}
}

func TestAPanicOrGoexitIsANackAndAWrappedDecisionCounts(t *testing.T) {
	_, queue := realQueue(t, millrace.Event{})
	ctx, stop := context.WithTimeout(background, time.Minute)
	defer stop()
	var count atomic.Int32
	handle := func(_ context.Context, message *millrace.Message) error {
		count.Store(int32(message.ReceiveCount))
		switch message.ReceiveCount {
		case 1:
			panic("broken")
		case 2:
			runtime.Goexit()
		}
		stop()
		return fmt.Errorf("wrapped: %w", millrace.Reject(nil))
	}
	// A message that is not nacked would outlast the context.
	must(t, queue.Worker(handle, millrace.WorkerOptions{Lease: time.Hour}).Run(ctx))
	left, err := queue.Receive(background, millrace.ReceiveOptions{Wait: time.Second})
	if err != nil || len(left) != 0 || count.Load() != 3 {
		t.Fatal(err, left, count.Load())
	}
}

func TestAHandlerInheritsValuesAndTheTraceButNotTheStop(t *testing.T) {
	type key struct{}
	_, queue := realQueue(t)
	trace := millrace.Trace{Parent: fmt.Sprintf("00-%032x-%016x-01", 1, 2), State: "a=b"}
	_, err := queue.Send(millrace.WithTrace(background, trace), millrace.Event{Data: []byte(nil)})
	must(t, err)
	ctx, stop := context.WithCancel(context.WithValue(background, key{}, "value"))
	defer stop()
	must(t, queue.Worker(func(ctx context.Context, _ *millrace.Message) error {
		stop()
		if ctx.Err() != nil || ctx.Value(key{}) != "value" || millrace.TraceFrom(ctx) != trace {
			t.Error(ctx.Err(), ctx.Value(key{}), millrace.TraceFrom(ctx))
		}
		return nil
	}, millrace.WorkerOptions{}).Run(ctx))
}

func TestCloseStopsAWorkerWhoseHandlerCanStillSend(t *testing.T) {
	client, queue := realQueue(t, millrace.Event{})
	closed := make(chan error)
	must(t, queue.Worker(func(ctx context.Context, _ *millrace.Message) error {
		go func() { closed <- client.Close(background) }()
		<-ctx.Done()
		if _, err := queue.Send(background, millrace.Event{}); err != nil {
			t.Error(err)
		}
		return nil
	}, millrace.WorkerOptions{Grace: -1}).Run(background))
	must(t, <-closed)
	expect(t, queue.Ack(background, "receipt"), millrace.ErrClosed)
}

func TestErrorsHaveKindsAndDetails(t *testing.T) {
	client, queue := realQueue(t)
	_, err := client.Topic("missing").Publish(background, millrace.Event{})
	expect(t, err, millrace.ErrNotFound, millrace.ErrRefused)
	if details := new(millrace.Error); !errors.As(err, &details) || details.Status != 404 {
		t.Fatal(err)
	}
	for _, data := range []any{make(chan int), "\xff", json.RawMessage("\"\xff\"")} {
		_, err = queue.Send(background, millrace.Event{Data: data})
		expect(t, err, millrace.ErrInvalidArgument)
	}
	request := millrace.Request{Path: "/v1/queues", Header: http.Header{"A": {"b\nc"}}}
	expect(t, client.Do(background, request, nil), millrace.ErrInvalidArgument)
}

// The broker answers while net/http is still writing the request.
func TestARequestThatIsTooLargeIsRefusedWithoutDoubt(t *testing.T) {
	_, queue := realQueue(t)
	for _, size := range []int{5 << 20, 5 << 20, 5 << 20, 20 << 20} {
		_, err := queue.Send(background, millrace.Event{Data: make([]byte, size)})
		expect(t, err, millrace.ErrTooLarge)
	}
}

func TestNetHTTPDoesNotHideAnAttempt(t *testing.T) {
	var posts atomic.Int32
	urls := fakeBroker(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" && posts.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		} else if r.Method == "POST" {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	client := connect(t, millrace.Config{URLs: urls})
	// It repeats requests only on a connection that has been used before.
	must(t, client.Do(background, millrace.Request{Path: "/"}, nil))
	_, err := client.Topic("any").Publish(background, millrace.Event{})
	expect(t, err, millrace.ErrOutcomeUnknown)
	if errors.Is(err, millrace.ErrAuth) {
		t.Fatal("an unknown outcome passes for a refusal")
	}
}

func TestContextsEndWaitsAndCloseAbandonsTheBuffer(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	urls := fakeBroker(t, func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})
	client := connect(t, millrace.Config{URLs: urls, BufferBytes: 5000})
	topic := client.Topic("any")
	_, err := topic.Publish(ctx, millrace.Event{})
	expect(t, err, millrace.ErrOutcomeUnknown, context.Canceled)
	unsent, err := topic.PublishAsync(background, millrace.Event{})
	must(t, err)
	brief, end := context.WithTimeout(background, 10*time.Millisecond)
	defer end()
	_, err = topic.PublishAsync(brief, millrace.Event{})
	expect(t, err, context.DeadlineExceeded)
	expect(t, client.Flush(ctx), context.Canceled)
	expect(t, client.Close(ctx), context.Canceled)
	_, err = unsent.Wait(background)
	expect(t, err, millrace.ErrClosed)
}

func TestTheErrorOfATokenFunctionIsNotShown(t *testing.T) {
	client := connect(t, millrace.Config{
		URLs:      fakeBroker(t, http.NotFound),
		Timeout:   100 * time.Millisecond,
		TokenFunc: func(context.Context) (string, error) { return "", errors.New("secret") },
	})
	err := client.Do(background, millrace.Request{Path: "/"}, nil)
	expect(t, err, millrace.ErrAuth)
	if strings.Contains(err.Error(), "secret") || errors.Unwrap(err) != nil {
		t.Fatal(err)
	}
}

// watched reports when a call begins to wait.
type watched struct {
	context.Context
	waits chan struct{}
}

func (w watched) Done() <-chan struct{} {
	select {
	case w.waits <- struct{}{}:
	default:
	}
	return nil
}

func TestACallThatWaitsForRoomBlocksNoOtherQueueAndFailsWithItsKey(t *testing.T) {
	if os.Getenv("MILLRACE_SERVER") == "" {
		t.Skip("needs a broker in MILLRACE_SERVER")
	}
	client := connect(t, millrace.Config{BufferBytes: 10_000, Timeout: 2 * time.Minute})
	name := fmt.Sprint("go-", time.Now().UnixNano())
	put := func(name string, config map[string]int) {
		request := millrace.Request{Method: "PUT", Path: "/v1/queues/" + name, Body: config}
		must(t, client.Do(background, request, nil))
	}
	put(name, map[string]int{"max_entries": 1})
	put(name+"-other", map[string]int{})
	queue := client.Queue(name)
	_, err := queue.Send(background, millrace.Event{})
	must(t, err)
	large := millrace.Event{Key: "k", Data: strings.Repeat("x", 7000)}
	first, err := queue.SendAsync(background, large)
	must(t, err)
	ctx, second := watched{background, make(chan struct{}, 1)}, make(chan error, 1)
	go func() {
		_, err := queue.Send(ctx, millrace.Event{Key: "k"})
		second <- err
	}()
	<-ctx.waits
	_, err = client.Queue(name+"-other").Send(background, millrace.Event{})
	must(t, err)
	// The queue stays full, or a send that has passed the old size check could get in.
	put(name, map[string]int{"max_entries": 1, "max_message_bytes": 2048})
	_, err = first.Wait(background)
	expect(t, err, millrace.ErrTooLarge)
	expect(t, <-second, millrace.ErrEarlierEventFailed)
}

func TestAttributesMustBeUTF8(t *testing.T) {
	type named string
	_, queue := realQueue(t)
	bad := "order-\xe4"
	for _, event := range []millrace.Event{
		{ID: bad}, {Type: bad}, {Source: bad}, {Subject: bad}, {Key: bad}, {ContentType: bad},
		{Trace: millrace.Trace{Parent: bad}}, {Trace: millrace.Trace{Parent: "p", State: bad}},
		{Extensions: map[string]any{bad: 1}}, {Extensions: map[string]any{"a": bad}},
		{Extensions: map[string]any{"a": named(bad)}}, {Extensions: map[string]any{"a": &bad}},
	} {
		_, err := queue.Send(background, event)
		expect(t, err, millrace.ErrInvalidArgument)
	}
	_, err := queue.Send(background, millrace.Event{Key: "\ufffd"})
	must(t, err)
}

func TestAHandlerCannotCloseItsClient(t *testing.T) {
	client, queue := realQueue(t, millrace.Event{})
	ctx, stop := context.WithCancel(background)
	defer stop()
	closed := make(chan error, 1)
	handle := func(ctx context.Context, _ *millrace.Message) error {
		closed <- client.Close(ctx)
		stop()
		return nil
	}
	must(t, queue.Worker(handle, millrace.WorkerOptions{Lease: time.Hour}).Run(ctx))
	expect(t, <-closed, millrace.ErrInvalidArgument)
}
