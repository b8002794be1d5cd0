// Publishes, sends and receives orders with the HTTP API. Nothing but Go is needed.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
)

type object = map[string]any

// What a receive answers.
type received struct {
	Messages []struct {
		Receipt string
		Event   struct{ Data json.RawMessage }
	}
}

// Asks the broker, and reads its answer into `answer`, if there is one to read it into.
func call(method, path string, body, answer any) error {
	server := os.Getenv("MILLRACE_SERVER")
	if server == "" {
		server = "http://127.0.0.1:7440"
	}
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(method, server+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if token := os.Getenv("MILLRACE_TOKEN"); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	said, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s", method, path, said)
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(said, answer)
}

func run() error {
	for _, step := range []struct {
		method, path string
		body         object
	}{
		// The queue gets all events of the topic.
		{"PUT", "/v1/queues/orders-go", object{"visibility_seconds": 30}},
		{"PUT", "/v1/topics/shop-go", object{}},
		{"PUT", "/v1/topics/shop-go/subscriptions/orders", object{"to": object{"queue": "orders-go"}}},
		{"POST", "/v1/topics/shop-go/messages", object{"sku": "a-1", "count": 3}},
		{"POST", "/v1/queues/orders-go/messages", object{"sku": "b-2", "count": 1}},
	} {
		if err := call(step.method, step.path, step.body, nil); err != nil {
			return err
		}
	}

	// Each receive acknowledges the previous messages, and waits up to a second for more.
	var receipts []string
	for {
		var got received
		wanted := object{"ack": receipts, "max": 10, "wait_seconds": 1}
		err := call("POST", "/v1/queues/orders-go/receive", wanted, &got)
		if err != nil || len(got.Messages) == 0 {
			return err
		}
		receipts = nil
		for _, message := range got.Messages {
			fmt.Println("received", string(message.Event.Data))
			receipts = append(receipts, message.Receipt)
		}
	}
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
