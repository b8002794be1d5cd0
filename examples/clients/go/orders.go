// Publishes, sends and handles orders with the Go library.
package main

import (
	"context"
	"fmt"
	"log"

	millrace "millrace.invalid/client"
)

type object = map[string]any

func run(ctx context.Context) error {
	client, err := millrace.NewClient(millrace.Config{})
	if err != nil {
		return err
	}
	defer client.Close(ctx)

	// The queue gets all events of the topic.
	to := object{"to": object{"queue": "orders-go"}}
	for _, request := range []millrace.Request{
		{Method: "PUT", Path: "/v1/queues/orders-go", Body: object{}},
		{Method: "PUT", Path: "/v1/topics/shop-go", Body: object{}},
		{Method: "PUT", Path: "/v1/topics/shop-go/subscriptions/orders", Body: to},
	} {
		if err := client.Do(ctx, request, nil); err != nil {
			return err
		}
	}

	queue := client.Queue("orders-go")
	first := millrace.Event{Data: object{"sku": "a-1", "count": 3}}
	if _, err := client.Topic("shop-go").Publish(ctx, first); err != nil {
		return err
	}
	second := millrace.Event{Data: object{"sku": "b-2", "count": 1}}
	if _, err := queue.Send(ctx, second); err != nil {
		return err
	}

	// A real worker runs until a signal stops it. This one stops after both orders.
	working, stop := context.WithCancel(ctx)
	defer stop()
	handled := 0
	handle := func(_ context.Context, message *millrace.Message) error {
		fmt.Printf("received %s\n", message.Data)
		if handled++; handled == 2 {
			stop()
		}
		return nil
	}
	return queue.Worker(handle, millrace.WorkerOptions{}).Run(working)
}

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}
