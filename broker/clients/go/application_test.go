package millrace_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	millrace "millrace.invalid/client"
)

func same(t *testing.T, got, expected any) {
	t.Helper()
	if !reflect.DeepEqual(got, expected) {
		t.Fatalf("got %#v, expected %#v", got, expected)
	}
}

// recorder is a structured logger.
type recorder struct {
	mu   sync.Mutex
	text strings.Builder
}

func (r *recorder) Info(message string, args ...any)  { r.add("INFO", message, args) }
func (r *recorder) Warn(message string, args ...any)  { r.add("WARN", message, args) }
func (r *recorder) Error(message string, args ...any) { r.add("ERROR", message, args) }

func (r *recorder) add(level, message string, args []any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintln(&r.text, level, message, args)
}

func (r *recorder) expect(t *testing.T, texts ...string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, text := range texts {
		if !strings.Contains(r.text.String(), text) {
			t.Fatalf("%q is not in the log:\n%s", text, &r.text)
		}
	}
}

// deadLetters runs a worker until the queue is empty, and returns the reasons of the failures.
func deadLetters(
	t *testing.T, config millrace.Config, count int,
	handle millrace.Handler, options millrace.WorkerOptions,
) (reasons []string) {
	client, dead := newQueue(t, config, map[string]any{})
	policy := map[string]any{"queue": dead, "max_receives": 1}
	name := dead + "-source"
	create := millrace.Request{Method: "PUT", Path: "/v1/queues/" + name}
	create.Body = map[string]any{"dead_letter": policy}
	must(t, client.Do(background, create, nil))
	for sent := 0; sent < count; sent++ {
		_, err := client.Queue(name).SendAsync(background, millrace.Event{})
		must(t, err)
	}
	must(t, client.Flush(background))
	options.UntilEmpty = true
	must(t, client.Queue(name).Worker(handle, options).Run(background))
	for len(reasons) < count {
		patient := millrace.ReceiveOptions{Max: count, Wait: 20 * time.Second}
		messages, err := client.Queue(dead).Receive(background, patient)
		if err != nil || len(messages) == 0 {
			t.Fatal("dead letters are missing:", reasons, err)
		}
		for _, message := range messages {
			reasons = append(reasons, message.DeadLetter.Detail)
		}
	}
	return reasons
}

func TestAHandlerHasADeadlineAndCannotAckAfterIt(t *testing.T) {
	handle := func(ctx context.Context, _ *millrace.Message) error {
		_, hasDeadline := ctx.Deadline()
		if <-ctx.Done(); !hasDeadline || ctx.Err() != context.DeadlineExceeded {
			t.Error(hasDeadline, ctx.Err())
		}
		return nil
	}
	options := millrace.WorkerOptions{Concurrency: 20, HandlerTimeout: 200 * time.Millisecond}
	for _, reason := range deadLetters(t, millrace.Config{}, 20, handle, options) {
		same(t, reason, "the handler timed out after 200ms")
	}
}

type opaque struct{ cause error }

func (opaque) Error() string   { return "opaque" }
func (o opaque) Unwrap() error { return o.cause }

func TestTheLogHasTheCausesAndTheCountOfAnError(t *testing.T) {
	var log recorder
	handle := func(context.Context, *millrace.Message) error { return opaque{io.ErrClosedPipe} }
	deadLetters(t, millrace.Config{Slog: &log}, 2, handle, millrace.WorkerOptions{})
	log.expect(t, "ERROR millrace: a handler failed", io.ErrClosedPipe.Error()+" repeats 1]",
		"INFO millrace: the worker stopped", "it found no ready message")
}

func TestTheHookGetsAPanicAndItsOwnChangesNoVerdict(t *testing.T) {
	var log recorder
	handle := func(context.Context, *millrace.Message) error { panic(io.EOF) }
	hook := millrace.ErrorFunc(func(_ context.Context, _ *millrace.Message, err error) {
		if !errors.Is(err, io.EOF) || !strings.Contains(fmt.Sprintf("%+v", err), "goroutine") {
			t.Error(err)
		}
		panic("broken hook")
	})
	options := millrace.WorkerOptions{OnError: hook}
	same(t, deadLetters(t, millrace.Config{Slog: &log}, 1, handle, options), []string{"panic: EOF"})
	log.expect(t, "OnError failed", "broken hook")
}

func TestAnIdleClientClosesWithAnEndedContextAndReportsItsFailures(t *testing.T) {
	client, _ := realQueue(t)
	for sent := 0; sent < 12; sent++ {
		_, err := client.Topic("missing").Publish(background, millrace.Event{})
		expect(t, err, millrace.ErrNotFound)
	}
	ended, cancel := context.WithCancel(background)
	cancel()
	must(t, client.Flush(ended))
	report, err := client.CloseWithReport(ended)
	must(t, err)
	same(t, []int{report.Failed, len(report.Errors), report.Pending}, []int{12, 10, 0})
	expect(t, report.Errors[0], millrace.ErrNotFound)
	must(t, client.Close(ended))
}

func TestDecodeChangesNoNumber(t *testing.T) {
	decode := func(text string, target any) error {
		message, err := millrace.NewMessage(millrace.Event{Data: []byte(text)})
		must(t, err)
		return message.Decode(target)
	}
	var untyped map[string]any
	must(t, decode(`{"id": 9007199254740993}`, &untyped))
	same(t, untyped["id"], json.Number("9007199254740993"))
	for _, text := range []string{"40.99", "4294967336", "1 2", ""} {
		if err := decode(text, new(int32)); err == nil {
			t.Error("decoded", text)
		}
	}
}

func TestEverydayValuesSurviveAndOneThatWouldBeLostIsRefused(t *testing.T) {
	type order struct {
		At      time.Time
		Total   *big.Int
		Price   json.Number
		Tags    map[string]struct{}
		Ignored error `json:"-"`
	}
	sent := order{
		At: time.Unix(1700000000, 5).UTC(), Total: new(big.Int).Lsh(big.NewInt(1), 80),
		Price: "40.10", Tags: map[string]struct{}{"\ufffd": {}}, Ignored: io.EOF,
	}
	message, err := millrace.NewMessage(millrace.Event{Key: "k", Data: sent})
	must(t, err)
	got := order{Ignored: io.EOF}
	must(t, message.Decode(&got))
	same(t, []any{got, message.Key, message.ReceiveCount}, []any{sent, "k", 1})
	for _, data := range []any{
		struct{ total int }{40}, map[string]any{"error": io.EOF}, *big.NewInt(7),
		[]string{"\xff"}, map[string]int{"\xff": 1}, struct{ Name string }{"\xff"},
	} {
		_, err := millrace.NewMessage(millrace.Event{Data: data})
		expect(t, err, millrace.ErrInvalidArgument)
	}
}

func TestEmbeddedFieldsThatHideEachOtherAreNotSentAsAnEmptyObject(t *testing.T) {
	type User struct{ ID int }
	type Order struct{ ID int }
	type Invoice struct {
		ID int `json:"invoice"`
	}
	_, err := millrace.NewMessage(millrace.Event{Data: struct {
		User
		Order
	}{User{1}, Order{2}}})
	expect(t, err, millrace.ErrInvalidArgument)
	// The empty object makes the library inspect the other value.
	message, err := millrace.NewMessage(millrace.Event{Data: []any{struct{}{}, struct {
		User
		Invoice
	}{User{1}, Invoice{2}}}})
	must(t, err)
	same(t, string(message.Data), `[{},{"ID":1,"invoice":2}]`)
}

func TestTheApplicationsEncoderAndDecoderAreUsed(t *testing.T) {
	type private struct{ text string }
	client, name := newQueue(t, millrace.Config{
		Marshal: func(value any) ([]byte, error) { return []byte(value.(private).text), nil },
		Unmarshal: func(data []byte, target any) error {
			target.(*private).text = string(data)
			return nil
		},
	}, map[string]any{})
	queue := client.Queue(name)
	_, err := queue.Send(background, millrace.Event{Data: private{`1, "key": 2`}})
	expect(t, err, millrace.ErrInvalidArgument)
	_, err = queue.Send(background, millrace.Event{Data: private{"[40]"}})
	must(t, err)
	messages, err := queue.Receive(background, millrace.ReceiveOptions{Wait: 20 * time.Second})
	must(t, err)
	var got private
	must(t, messages[0].Decode(&got))
	same(t, got, private{"[40]"})
}

func TestATLSConfigurationSuppliesTheAuthorityAndTheCertificate(t *testing.T) {
	server := httptest.NewUnstartedServer(
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, len(r.TLS.PeerCertificates))
		}))
	server.EnableHTTP2, server.TLS = true, &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	t.Cleanup(server.Close)
	t.Setenv("MILLRACE_CA", "missing.pem")
	t.Setenv("MILLRACE_CERT", "missing.pem")
	own := &tls.Config{
		RootCAs: x509.NewCertPool(), Certificates: server.TLS.Certificates,
		NextProtos: []string{"h2"},
	}
	own.RootCAs.AddCert(server.Certificate())
	client := connect(t, millrace.Config{URLs: []string{server.URL}, TLS: own})
	var certificates int
	must(t, client.Do(background, millrace.Request{Path: "/"}, &certificates))
	same(t, []any{certificates, own.NextProtos}, []any{1, []string{"h2"}})
}

// cancelledReceive ends a call when the broker has leased a message to it. The response is held
// until deliver is called.
func cancelledReceive(t *testing.T, options millrace.ReceiveOptions) (
	unheld *millrace.Queue, client *millrace.Client, name string, deliver func(),
) {
	direct, name := newQueue(t, millrace.Config{}, map[string]any{})
	_, err := direct.Queue(name).Send(background, millrace.Event{})
	must(t, err)
	ctx, cancel := context.WithCancel(background)
	delivered, receives := make(chan struct{}), new(atomic.Int32)
	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var response []byte
		request := millrace.Request{Method: r.Method, Path: r.URL.Path, Body: body}
		if err := direct.Do(background, request, &response); err != nil {
			t.Error(err)
		}
		if strings.HasSuffix(r.URL.Path, "/receive") && receives.Add(1) == 1 {
			cancel()
			select {
			case <-delivered:
			case <-r.Context().Done():
			}
		}
		_, _ = w.Write(response)
	}))
	t.Cleanup(relay.Close)
	client, err = millrace.NewClient(millrace.Config{URLs: []string{relay.URL}})
	must(t, err)
	t.Cleanup(func() { must(t, client.Close(background)) })
	_, err = client.Queue(name).Receive(ctx, options)
	expect(t, err, context.Canceled)
	return direct.Queue(name), client, name, func() { close(delivered) }
}

func TestTheMessagesOfACancelledReceiveAreReleased(t *testing.T) {
	for _, wait := range []time.Duration{0, 20 * time.Second} {
		t.Run(wait.String(), func(t *testing.T) {
			options := millrace.ReceiveOptions{Wait: wait, Lease: time.Hour}
			direct, client, _, deliver := cancelledReceive(t, options)
			if wait == 0 {
				deliver() // Only a long poll can be repeated.
			}
			must(t, client.Close(background))
			messages, err := direct.Receive(background, millrace.ReceiveOptions{})
			if err != nil || len(messages) != 1 || messages[0].ReceiveCount != 1 {
				t.Fatal(messages, err)
			}
		})
	}
}

func TestTheNextReceiveGetsTheMessagesOfACancelledOne(t *testing.T) {
	options := millrace.ReceiveOptions{Wait: 20 * time.Second, Lease: time.Hour}
	_, client, name, deliver := cancelledReceive(t, options)
	ctx := watched{background, make(chan struct{}, 1)}
	go func() {
		<-ctx.waits
		deliver()
	}()
	messages, err := client.Queue(name).Receive(ctx, options)
	if err != nil || len(messages) != 1 || messages[0].ReceiveCount != 1 {
		t.Fatal(messages, err)
	}
}
