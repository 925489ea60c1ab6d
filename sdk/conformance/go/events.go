package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

const gatePollInterval = 20 * time.Millisecond

var (
	mutex sync.Mutex
	// handled counts how often this process has seen each value.
	handled = map[string]int{}
)

// say writes one whole line, since a file serializes its writes.
func say(words ...any) {
	fmt.Println(words...)
}

func number(text string) int {
	value, err := strconv.Atoi(cmp.Or(text, "0"))
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func keyOf(message *hqueue.Message) string {
	return cmp.Or(message.Key, "-")
}

func report(value string, receipt hqueue.Receipt, err error) {
	switch {
	case err != nil:
		say("error", value, hqueue.CodeOf(err))
	case receipt.Duplicate:
		say("duplicate", value, receipt.Partition, receipt.ID)
	case receipt.Handle != "":
		say("ok", value, receipt.Partition, "-")
	default:
		say("ok", value, receipt.Partition, receipt.ID)
	}
}

func statusWords(status hqueue.JobStatus, err error) ([]any, error) {
	words := []any{status.State, cmp.Or(status.Reason, "-"), status.Attempts}
	for _, moment := range []time.Time{status.StartedAt, status.FinishedAt, status.DueAt} {
		if moment.IsZero() {
			words = append(words, "-")
		} else {
			words = append(words, moment.UnixMilli())
		}
	}
	return append(words, cmp.Or(strings.ReplaceAll(status.Worker, " ", "_"), "-"), cmp.Or(status.Error, "-")), err
}

func reportDelivery(value string, delivery *hqueue.Delivery) {
	receipt, err := delivery.Wait(context.Background())
	report(value, receipt, err)
}

func nextStep(value string) (name, step string) {
	mutex.Lock()
	defer mutex.Unlock()
	handled[value]++
	parts := strings.Split(value, "/")
	if handled[value] < len(parts) {
		step = parts[handled[value]]
	}
	return parts[0], step
}

func isOpen(gate string) bool {
	_, err := os.Stat(filepath.Join(os.Getenv("GATES"), gate))
	return err == nil
}

func handle(ctx context.Context, message *hqueue.Message) error {
	value := string(message.Value)
	say("begin", value, message.Partition, message.ID, keyOf(message), message.Attempt)
	name, step := nextStep(value)
	verb := strings.TrimRight(step, "0123456789")
	argument := step[len(verb):]
	switch verb {
	case "fail":
		return fmt.Errorf("failed %s", name)
	case "busy":
		return hqueue.Busy(time.Duration(number(argument)) * time.Millisecond)
	case "reject":
		return hqueue.Reject(fmt.Errorf("rejected %s", name))
	case "show":
		say("may-have-run", value, hqueue.MayHaveRun(ctx))
	case "last":
		say("last-attempt", value, message.LastAttempt)
		return fmt.Errorf("failed %s", name)
	case "id":
		say("job-id", value, message.JobID())
	case "sleep":
		time.Sleep(time.Duration(number(argument)) * time.Millisecond)
	case "hang":
		for !isOpen(argument) {
			time.Sleep(gatePollInterval)
		}
	case "until":
		for !isOpen(argument) {
			select {
			case <-time.After(gatePollInterval):
			case <-ctx.Done():
				say("abandoned", value)
				return hqueue.Busy(0)
			case <-hqueue.Stopping(ctx):
				say("stopping", value)
				return hqueue.Busy(0)
			}
		}
	}
	say("done", value)
	return nil
}
