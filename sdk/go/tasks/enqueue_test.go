package tasks_test

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestAnArgumentArrivesUnchangedOrFails(t *testing.T) {
	type account struct {
		ID      int64
		Extra   any
		Ignored string `json:"-"`
	}
	var got account
	erase := tasks.Define[account](tasks.New("q", tasks.Config{}), "erase")
	erase.Handle(func(_ context.Context, given account) error {
		got = given
		return nil
	}, tasks.HandleOptions{})
	const odd int64 = 1<<53 + 1
	for given, expected := range map[any]any{
		7:                     7.0,
		1e18:                  1e18,
		float64(1 << 62):      float64(1 << 62),
		int64(1 << 62):        float64(1 << 62),
		-1.2345678912345e20:   -1.2345678912345e20,
		1.0 / 3:               1.0 / 3,
		"\ufffd \\ud800":      "\ufffd \\ud800",
		big.NewInt(5):         5.0,
		time.Unix(0, 0).UTC(): "1970-01-01T00:00:00Z",
	} {
		if err := erase.Call(t.Context(), account{odd, given, "\xff"}); err != nil || got != (account{ID: odd, Extra: expected}) {
			t.Error(given, got, err)
		}
	}
	if err := erase.Call(t.Context(), account{Extra: json.RawMessage(`"\ud83d\ude00"`)}); err != nil || got.Extra != "😀" {
		t.Error(got, err)
	}
	for _, given := range []any{odd, []int64{-odd}, math.NaN(), "\xff", map[string]int{"\xff": 1}, json.RawMessage(`"\ud800"`), errors.New("lost")} {
		if erase.Call(t.Context(), account{Extra: given}) == nil {
			t.Error(given, "has arrived as", got.Extra)
		}
	}
}

func TestALargeFloatIsToldFromAnIntegerWithItsDigits(t *testing.T) {
	const nanoseconds = 1798773434123000000
	var got map[string]any
	echo := tasks.Define[map[string]any](tasks.New("q", tasks.Config{}), "echo")
	echo.Handle(func(_ context.Context, given map[string]any) error {
		got = given
		return nil
	}, tasks.HandleOptions{})
	given := map[string]any{"floats": []any{float64(nanoseconds)}, "text": `"1798773434123000000`}
	if err := echo.Call(t.Context(), given); err != nil || !reflect.DeepEqual(got, given) {
		t.Error(got, err)
	}
	given["integer"] = int64(nanoseconds)
	if echo.Call(t.Context(), given) == nil {
		t.Error("the integer was rounded:", got)
	}
}

func TestLossyArgumentsLetsJSONChangeAnArgument(t *testing.T) {
	type fields struct{ Number, Text, Cause any }
	var got fields
	echo := tasks.Define[fields](tasks.New("q", tasks.Config{LossyArguments: true}), "echo")
	echo.Handle(func(_ context.Context, given fields) error {
		got = given
		return nil
	}, tasks.HandleOptions{})
	err := echo.Call(t.Context(), fields{int64(1<<53 + 1), "\xff", errors.New("lost")})
	if err != nil || !reflect.DeepEqual(got, fields{float64(1 << 53), "\ufffd", map[string]any{}}) {
		t.Error(got, err)
	}
}

func TestJobOptionsAreJSONUnlessTheyHaveATransaction(t *testing.T) {
	options := tasks.JobOptions{Key: "k", Delay: time.Hour, IdempotencyKey: "i"}
	text, err := json.Marshal(options)
	var got tasks.JobOptions
	if err != nil || json.Unmarshal(text, &got) != nil || !reflect.DeepEqual(got, options) {
		t.Error(got, err)
	}
	if text, err := json.Marshal(tasks.JobOptions{Transaction: tasks.SQL((*sql.Tx)(nil))}); err == nil {
		t.Errorf("the transaction is lost in %s", text)
	}
}

func TestARecordingSeesManyJobsAndTouchesNoDatabase(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	send := tasks.Define[mail](jobs, "send")
	count, err := jobs.EnqueueMany(t.Context(), slices.Values([]tasks.Job{
		send.Job(mail{}, tasks.JobOptions{IdempotencyKey: "i"}),
		send.Job(mail{}, tasks.JobOptions{Transaction: tasks.SQL((*sql.Tx)(nil))}),
		{},
		send.Job(mail{}, tasks.JobOptions{}),
	}))
	var failure *tasks.ManyError
	if count != 2 || !errors.As(err, &failure) || failure.Taken != 3 || failure.Failed[0].Index != 2 {
		t.Error(count, err)
	}
	if got := recording.Jobs(); len(got) != 2 || got[0].Options.IdempotencyKey != "i" || got[1].Options.Transaction == nil {
		t.Error(got)
	}
}

func TestAnEnqueueThatWaitsForItsPartitionDelaysNoOther(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	enqueue := func(options tasks.JobOptions) {
		if _, err := send.EnqueueWith(t.Context(), mail{}, options); err != nil {
			t.Error(options, err)
		}
	}
	held := proxy.Hold("publishNamed")
	var waiting sync.WaitGroup
	waiting.Go(func() { enqueue(tasks.JobOptions{Name: "held"}) })
	release := <-held
	enqueue(tasks.JobOptions{Name: "other"})
	enqueue(tasks.JobOptions{Delay: time.Hour})
	release()
	waiting.Wait()
}

func TestConcurrentNamedJobsEndWithTheirOwnContexts(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{URL: broker.Address}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	var callers sync.WaitGroup
	for n := range 40 {
		callers.Go(func() {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			leaves := n%4 == 0
			if leaves {
				time.AfterFunc(time.Duration(n)*100*time.Microsecond, cancel)
			}
			name := strings.Repeat("n", n+1)
			_, err := send.EnqueueWith(ctx, mail{}, tasks.JobOptions{Name: name, Delay: time.Hour})
			var failure *hqueue.Error
			if errors.As(err, &failure) && leaves && failure.MaybeStored {
				return
			}
			wasPending, cancelError := jobs.Cancel(t.Context(), name, "")
			if cancelError != nil || wasPending != (err == nil) || (err != nil && !leaves) {
				t.Error(n, wasPending, err, cancelError)
			}
		})
	}
	callers.Wait()
}

func TestAFullQueueTakesFewCallsToRefuseManyJobs(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Run("create", "q", "--partitions", "1", "--max-bytes", "100KB")
	proxy := testbed.NewProxy(t, broker.Address)
	var replies atomic.Int64
	proxy.Tamper(func(frame []byte) []byte {
		replies.Add(1)
		return frame
	})
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	job := tasks.Define[mail](jobs, "send").Job(mail{To: strings.Repeat("x", 500)}, tasks.JobOptions{})
	_, err := jobs.EnqueueMany(t.Context(), slices.Values(slices.Repeat([]tasks.Job{job}, 5000)))
	if hqueue.CodeOf(err) != hqueue.CodeNoSpace || replies.Load() > 100 {
		t.Error(replies.Load(), err)
	}
}

func TestCancelledEnqueuesTellTheTruthAndHarmNoOthers(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	var replies atomic.Int64
	proxy.Tamper(func(frame []byte) []byte {
		if bytes.Contains(frame, []byte("publishMany")) && replies.Add(1)%3 == 0 {
			return nil
		}
		return frame
	})
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	receipts := make([]hqueue.Receipt, 400)
	failures := make([]error, len(receipts))
	var callers sync.WaitGroup
	for caller := range 40 {
		callers.Go(func() {
			for n := caller * 10; n < (caller+1)*10; n += 2 {
				hasty, cancel := context.WithTimeout(t.Context(), time.Duration(n)*100*time.Microsecond)
				receipts[n], failures[n] = send.Enqueue(hasty, mail{To: fmt.Sprint(n)})
				cancel()
				receipts[n+1] = testbed.Must(send.Enqueue(t.Context(), mail{To: fmt.Sprint(n + 1)}))
			}
		})
	}
	callers.Wait()
	stored := map[string][]hqueue.ID{}
	for message, err := range queue.Scan(t.Context(), hqueue.ScanOptions{}) {
		value := string(testbed.Must(message, err).Value)
		stored[value] = append(stored[value], message.ID)
	}
	for n, err := range failures {
		ids := stored[fmt.Sprintf(`{"to":"%d"}`, n)]
		isTrue := slices.Equal(ids, []hqueue.ID{receipts[n].ID})
		var failure *hqueue.Error
		if errors.As(err, &failure) {
			isTrue = errors.Is(err, context.DeadlineExceeded) && (len(ids) == 0 || (len(ids) == 1 && failure.MaybeStored))
		}
		if !isTrue {
			t.Error(n, ids, receipts[n], err)
		}
	}
}

func TestAnIdempotentJobHasTheBytesOfTheOtherSDKs(t *testing.T) {
	type order struct {
		Z int64
		A string
	}
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	charge := tasks.Define[order](jobs, "charge")
	testbed.Must(charge.EnqueueWith(t.Context(), order{1<<53 + 1, "<\u2028\\u2028"}, tasks.JobOptions{IdempotencyKey: "i"}))
	if got := string(recording.Jobs()[0].Value); got != `{"A":"<`+"\u2028"+`\\u2028","Z":9007199254740993}` {
		t.Error(got)
	}
}
