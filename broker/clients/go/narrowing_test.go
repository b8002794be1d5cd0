package millrace_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	millrace "millrace.invalid/client"
)

// lettersWorker returns a worker for one batch of the messages a to d. Its handler gets their ids
// too, as in "abcd", and each call adds those to the returned list.
func lettersWorker(
	t *testing.T, log *recorder, handle func(ids string, messages []*millrace.Message) error,
) (*millrace.Worker, *[]string) {
	settings := map[string]any{"retry_seconds": []int{600}}
	client, name := newQueue(t, millrace.Config{Slog: log}, settings)
	for _, id := range []string{"a", "b", "c", "d"} {
		_, err := client.Queue(name).Send(background, millrace.Event{ID: id})
		must(t, err)
	}

	var calls []string
	record := func(_ context.Context, messages []*millrace.Message) error {
		var ids string
		for _, message := range messages {
			ids += message.ID
		}
		calls = append(calls, ids)
		return handle(ids, messages)
	}
	options := millrace.BatchOptions{Wait: time.Hour}
	options.UntilEmpty = true
	return client.Queue(name).BatchWorker(record, options), &calls
}

func TestAPanicNarrowsABatchDownAndItsStackIsLogged(t *testing.T) {
	log := &recorder{}
	worker, calls := lettersWorker(t, log, func(ids string, _ []*millrace.Message) error {
		if len(ids) > 2 {
			panic("too many")
		}
		return nil
	})

	must(t, worker.Run(background))
	same(t, *calls, []string{"abcd", "ab", "cd"})
	same(t, worker.Counts(), millrace.Counts{Acks: 4})
	log.expect(t, "narrowing down a failed batch", "panic: too many", "narrowing_test.go")
}

func TestARejectionCanNameACopyOfItsMessage(t *testing.T) {
	handle := func(ids string, messages []*millrace.Message) error {
		if at := strings.Index(ids, "c"); at >= 0 {
			copied := *messages[at]
			return millrace.RejectMessage(&copied, nil)
		}
		return nil
	}
	worker, calls := lettersWorker(t, &recorder{}, handle)

	must(t, worker.Run(background))
	same(t, *calls, []string{"abcd", "abd"})
	same(t, worker.Counts(), millrace.Counts{Acks: 3, Rejects: 1})
}

func TestARejectionThatNamesNilNarrowsABatchDown(t *testing.T) {
	worker, calls := lettersWorker(t, &recorder{}, func(ids string, _ []*millrace.Message) error {
		if strings.Contains(ids, "c") {
			return millrace.RejectMessage(nil, nil)
		}
		return nil
	})

	must(t, worker.Run(background))
	same(t, *calls, []string{"abcd", "ab", "cd", "c", "d"})
	same(t, worker.Counts(), millrace.Counts{Acks: 3, Rejects: 1})
}

func TestAHandlerThatStopsItsWorkerAndFailsGetsNoFurtherCall(t *testing.T) {
	var worker *millrace.Worker
	worker, calls := lettersWorker(t, &recorder{}, func(string, []*millrace.Message) error {
		worker.Stop(time.Hour)
		return errors.New("the database is away")
	})

	must(t, worker.Run(background))
	same(t, *calls, []string{"abcd"})
	same(t, worker.Counts(), millrace.Counts{})
}
