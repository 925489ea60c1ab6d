// Service is an example that puts orders through a batching producer, and bills them in a worker. The SDK handles no signals, so the
// service stops its parts in order. Start it with ADDRESS=127.0.0.1:8080.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

func bill(ctx context.Context, message *hqueue.Message) error {
	fmt.Println("billing", string(message.Value))
	time.Sleep(200 * time.Millisecond) // The work.
	fmt.Println("billed", string(message.Value))
	return nil
}

func run(ctx context.Context) (err error) {
	client, err := hqueue.Connect(ctx, hqueue.Config{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }() // Drains the worker, then flushes the producer.
	queue, err := client.EnsureQueue(ctx, "billing", hqueue.QueueOptions{})
	if err != nil {
		return err
	}
	producer, err := queue.NewProducer(hqueue.ProducerOptions{})
	if err != nil {
		return err
	}
	worker, err := queue.StartWorker(ctx, "biller", bill, hqueue.SubscribeOptions{Start: "earliest", Options: map[string]string{"ordering": "key"}})
	if err != nil {
		return err
	}

	http.HandleFunc("POST /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		id := r.PathValue("id")
		delivery, err := producer.Send(r.Context(), hqueue.Put{Topic: "order", Key: id, Value: []byte(id)})
		if err == nil {
			_, err = delivery.Wait(r.Context())
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	http.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		if health := worker.Health(); health.State != hqueue.StateActive {
			http.Error(w, fmt.Sprint(health.State, ": ", health.LastError), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: os.Getenv("ADDRESS")}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}
