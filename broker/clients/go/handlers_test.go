package millrace_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	millrace "millrace.invalid/client"
)

func TestAnIgnoredSendFailsItsHandlerThroughAnyClientAndDerivedContext(t *testing.T) {
	handle := func(ctx context.Context, _ *millrace.Message) error {
		other, err := millrace.NewClient(millrace.Config{Slog: &recorder{}})
		if err != nil {
			return err
		}
		defer other.Close(background)

		derived, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		_, err = other.Topic("missing").PublishAsync(derived, millrace.Event{})
		return err
	}

	reasons := deadLetters(t, millrace.Config{}, 1, handle, millrace.WorkerOptions{})
	if !strings.Contains(reasons[0], "topic_not_found") {
		t.Fatal(reasons)
	}
}

func TestAFailureThatWasTakenOrHasAnUnrelatedContextIsAcked(t *testing.T) {
	client, queue := realQueue(t, millrace.Event{})
	missing := client.Topic("missing")
	handle := func(ctx context.Context, _ *millrace.Message) error {
		if _, err := missing.Publish(ctx, millrace.Event{}); !errors.Is(err, millrace.ErrNotFound) {
			t.Error(err)
		}
		_, err := missing.PublishAsync(background, millrace.Event{})
		return err
	}

	worker := queue.Worker(handle, millrace.WorkerOptions{UntilEmpty: true})
	must(t, worker.Run(background))
	same(t, worker.Counts(), millrace.Counts{Acks: 1})
}

func TestAHandlerNeitherAwaitsNorFailsWithASendWhoseWaitTimedOut(t *testing.T) {
	for _, style := range []string{"Publish", "Wait", "own ack", "late failure"} {
		t.Run(style, func(t *testing.T) { giveUpOnASend(t, style) })
	}
}

func giveUpOnASend(t *testing.T, style string) {
	client, queue := realQueue(t, millrace.Event{})
	mayRefuse, refuse := context.WithCancel(background)
	output := connect(t, millrace.Config{
		URLs: fakeBroker(t, func(w http.ResponseWriter, _ *http.Request) {
			<-mayRefuse.Done()
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"code": "topic_not_found"}`)
		}),
	})
	defer client.Close(background) // Before the other client looks for goroutines that are left.
	defer refuse()

	send := output.Topic("any").Publish
	if style != "Publish" {
		send = func(ctx context.Context, event millrace.Event) (millrace.Accepted, error) {
			pending, err := output.Topic("any").PublishAsync(ctx, event)
			if err != nil {
				return millrace.Accepted{}, err
			}
			return pending.Wait(ctx)
		}
	}
	handle := func(ctx context.Context, message *millrace.Message) error {
		limited, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		if _, err := send(limited, millrace.Event{}); !errors.Is(err, millrace.ErrOutcomeUnknown) {
			t.Error(err)
		}

		switch style {
		case "own ack":
			return queue.Ack(ctx, message.Receipt)
		case "late failure":
			refuse()
			_, _ = output.FlushWithReport(ctx)
		}
		return nil
	}

	options := millrace.WorkerOptions{UntilEmpty: true, HandlerTimeout: 30 * time.Second}
	worker := queue.Worker(handle, options)
	must(t, worker.Run(background))
	same(t, worker.Counts(), millrace.Counts{Acks: 1})
}

func TestAnAckWithAnyContextWaitsForTheSendsOfItsHandler(t *testing.T) {
	client, queue := realQueue(t, millrace.Event{})
	handle := func(ctx context.Context, message *millrace.Message) error {
		if _, err := client.Topic("missing").PublishAsync(ctx, millrace.Event{}); err != nil {
			t.Error(err)
		}
		if err := queue.Ack(background, message.Receipt); !errors.Is(err, millrace.ErrNotFound) {
			t.Error(err)
		}
		return nil
	}

	worker := queue.Worker(handle, millrace.WorkerOptions{UntilEmpty: true})
	must(t, worker.Run(background))
	if counts := worker.Counts(); counts.Acks > 0 || counts.Nacks == 0 {
		t.Fatal(counts)
	}
}

func TestAHandlersContextLastsUntilTheSendOfItsGoroutineHasAResult(t *testing.T) {
	client, queue := realQueue(t, millrace.Event{})
	arrived := make(chan struct{})
	returned := make(chan struct{})
	output := connect(t, millrace.Config{
		URLs: fakeBroker(t, func(w http.ResponseWriter, _ *http.Request) {
			close(arrived)
			<-returned
			time.Sleep(200 * time.Millisecond)
			fmt.Fprint(w, `{"messages": [{"id": "a"}]}`)
		}),
	})
	defer client.Close(background) // Before the other client looks for goroutines that are left.

	result := make(chan error, 1)
	handle := func(ctx context.Context, _ *millrace.Message) error {
		defer close(returned)
		go func() {
			_, err := output.Topic("any").Publish(ctx, millrace.Event{})
			result <- err
		}()
		<-arrived
		return nil
	}

	must(t, queue.Worker(handle, millrace.WorkerOptions{UntilEmpty: true}).Run(background))
	must(t, <-result)
}

func TestAStopWaitsForAHandlerThatHasSettledItsMessage(t *testing.T) {
	_, queue := realQueue(t, millrace.Event{})
	running, stop := context.WithCancel(background)
	defer stop()
	var hasFinished atomic.Bool
	handle := func(ctx context.Context, message *millrace.Message) error {
		err := queue.NackAfter(background, time.Hour, "", message.Receipt)
		stop()
		time.Sleep(200 * time.Millisecond)
		hasFinished.Store(ctx.Err() == nil)
		return err
	}

	worker := queue.Worker(handle, millrace.WorkerOptions{Grace: time.Hour})
	must(t, worker.Run(running))
	same(t, hasFinished.Load(), true)
	same(t, worker.Counts(), millrace.Counts{Nacks: 1})
}

func TestTheHookGetsTheUnsettledMessagesOfABatch(t *testing.T) {
	client, name := newQueue(t, millrace.Config{}, map[string]any{"retry_seconds": []int{600}})
	queue := client.Queue(name)
	for _, id := range []string{"a", "b", "c"} {
		_, err := queue.Send(background, millrace.Event{ID: id})
		must(t, err)
	}

	handle := func(ctx context.Context, messages []*millrace.Message) error {
		if err := queue.Ack(ctx, messages[1].Receipt); err != nil {
			t.Error(err)
		}
		messages[0] = nil // The slice is the handler's own.
		return errors.New("the commit failed")
	}
	var failedIDs []string
	options := millrace.BatchOptions{Wait: time.Hour, DisableNarrowing: true}
	options.UntilEmpty = true
	options.OnError = millrace.ErrorFunc(func(_ context.Context, m *millrace.Message, _ error) {
		failedIDs = append(failedIDs, m.ID)
	})

	worker := queue.BatchWorker(handle, options)
	must(t, worker.Run(background))
	same(t, failedIDs, []string{"a", "c"})
	same(t, worker.Counts(), millrace.Counts{Acks: 1, Nacks: 2})
}

func TestOrderedAndUnorderedExcludeEachOther(t *testing.T) {
	client := connect(t, millrace.Config{URLs: fakeBroker(t, http.NotFound)})
	handle := func(context.Context, *millrace.Message) error { return nil }
	options := millrace.WorkerOptions{Ordered: true, Unordered: true}
	err := client.Queue("any").Worker(handle, options).Run(background)
	expect(t, err, millrace.ErrInvalidArgument)
}

func TestAPageIsNoSuccessOfARequestOnceABrokerHasAnswered(t *testing.T) {
	urls := fakeBroker(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			w.Header().Set("X-Request-Id", "1")
			fmt.Fprint(w, "{}")
		} else {
			fmt.Fprint(w, "<p>Back soon</p>")
		}
	})
	client := connect(t, millrace.Config{URLs: urls})
	must(t, client.Do(background, millrace.Request{Path: "/v1/me"}, nil))

	purge := millrace.Request{Method: "POST", Path: "/v1/queues/any/purge"}
	expect(t, client.Do(background, purge, nil), millrace.ErrOutcomeUnknown)
}

func TestATimeoutDropsTheIdleConnections(t *testing.T) {
	const connections = 4
	var oldPeers sync.Map
	var allOpen sync.WaitGroup
	var silentAttempts atomic.Int32
	allOpen.Add(connections)
	urls := fakeBroker(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/open" {
			oldPeers.Store(r.RemoteAddr, true)
			allOpen.Done()
			allOpen.Wait()
		} else if _, isOld := oldPeers.Load(r.RemoteAddr); isOld {
			silentAttempts.Add(1)
			<-r.Context().Done()
		}
	})
	client := connect(t, millrace.Config{URLs: urls, RequestTimeout: time.Second})

	opened := make(chan error, connections)
	open := millrace.Request{Path: "/open", Wait: time.Minute}
	for count := 0; count < connections; count++ {
		go func() { opened <- client.Do(background, open, nil) }()
	}
	for count := 0; count < connections; count++ {
		must(t, <-opened)
	}

	must(t, client.Do(background, millrace.Request{Path: "/"}, nil))
	same(t, silentAttempts.Load(), int32(1))
}
