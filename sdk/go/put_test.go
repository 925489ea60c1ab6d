package hqueue_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
)

func TestMain(m *testing.M) {
	testbed.Main(m)
}

func errorOf[T any](_ T, err error) *hqueue.Error {
	var found *hqueue.Error
	if !errors.As(err, &found) {
		panic(fmt.Sprint("expected an Error, got ", err))
	}
	return found
}

func TestNamedPutsAreReplacedKeptExplainedAndCancelled(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	q := testbed.Start(t).Queue()
	put := hqueue.Put{Topic: "t", Key: "k", Name: "n", Delay: time.Hour}
	first := testbed.Must(q.Put(ctx, put))
	second := testbed.Must(q.Put(ctx, put))
	put.KeepPending = true
	kept := testbed.Must(q.Put(ctx, put))
	if first.Replaced || !second.Replaced || !kept.Duplicate || kept.Handle != second.Handle || time.Until(second.DeliverAt) < 50*time.Minute {
		t.Error(first, second, kept)
	}
	if state := testbed.Must(q.Explain(ctx, first)).State; state != "cancelled" {
		t.Error(state)
	}
	if !testbed.Must(q.Cancel(ctx, "n", "k")) || testbed.Must(q.Cancel(ctx, "n", "k")) {
		t.Error("exactly the first cancel finds the put")
	}

	delayed := testbed.Must(q.Put(ctx, hqueue.Put{Topic: "t", DeliverAt: time.Now().Add(time.Hour)}))
	if err := q.CancelHandle(ctx, delayed.Handle); err != nil || hqueue.CodeOf(q.CancelHandle(ctx, delayed.Handle)) != hqueue.CodeNotFound {
		t.Error(err)
	}
	overdue := testbed.Must(q.Put(ctx, hqueue.Put{Topic: "t", Name: "n", Delay: -time.Second}))
	testbed.Until(t, "the release", func() bool { return testbed.Must(q.Explain(ctx, overdue)).State == "stored" })
}

func TestSchedulesAreListed(t *testing.T) {
	t.Parallel()
	q := testbed.Start(t).Queue()
	testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "a", Name: "often", Every: time.Hour}))
	testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "b", Key: "k", Name: "nightly", Cron: "0 3 * * *", TimeZone: "Europe/Berlin"}))
	var listed []string
	for s, err := range q.Schedules(t.Context()) {
		listed = append(listed, fmt.Sprintf("%s/%s/%s/%s/%s/%v", testbed.Must(s, err).Topic, s.Name, s.Key, s.Cron, s.TimeZone, s.Every))
	}
	if slices.Sort(listed); !slices.Equal(listed, []string{"a/often////1h0m0s", "b/nightly/k/0 3 * * */Europe/Berlin/0s"}) {
		t.Error(listed)
	}
}

func TestOnlyAnIdempotentPutIsRepeatedAfterALostReply(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	stored := broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	q := broker.Client(hqueue.Config{URL: proxy.Address}).Queue("q")
	proxy.LoseReply("publish")
	if err := errorOf(q.Put(t.Context(), hqueue.Put{Topic: "t", Value: []byte("plain")})); !err.MaybeStored || !err.Retryable {
		t.Errorf("%#v", err)
	}
	proxy.LoseReply("publish")
	receipt := testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "t", Value: []byte("idempotent"), IdempotencyKey: "i"}))
	if values := testbed.Values(t, stored, hqueue.ScanOptions{}); !receipt.Duplicate || !slices.Equal(values, []string{"plain", "idempotent"}) {
		t.Error(receipt, values)
	}
}

func TestConcurrentPutsGetTheirOwnReceiptsWhileOthersAreCancelled(t *testing.T) {
	t.Parallel()
	q := testbed.Start(t).Queue()
	var receipts sync.Map
	var callers sync.WaitGroup
	for n := range 200 {
		callers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n)*10*time.Microsecond)
			defer cancel()
			if _, err := q.Put(ctx, hqueue.Put{Topic: "hasty"}); err != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Error(err)
			}
			receipts.Store(testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "t", Value: fmt.Append(nil, n)})).ID, fmt.Sprint(n))
		})
	}
	callers.Wait()
	for message, err := range q.Scan(t.Context(), hqueue.ScanOptions{Filter: hqueue.Filter{Topics: []string{"t"}}}) {
		if value, _ := receipts.LoadAndDelete(testbed.Must(message, err).ID); value != string(message.Value) {
			t.Error(value, message)
		}
	}
	for id := range receipts.Range {
		t.Error("not stored:", id)
	}
}

func TestAPutPicksUpARotatedToken(t *testing.T) {
	t.Parallel()
	broker := testbed.StartSecured(t, "produce:q")
	broker.Run("create", "q", "--partitions", "1", "--ttl", "1d")
	config := hqueue.Config{TokenFile: broker.TokenFile("produce:q")}
	rotating := broker.Client(config).Queue("q")
	put := hqueue.Put{Topic: "t"}
	testbed.Must(rotating.Put(t.Context(), put))
	fixed := broker.Client(hqueue.Config{Token: string(testbed.Must(os.ReadFile(config.TokenFile)))}).Queue("q")
	broker.Rotate("produce:q", syscall.SIGHUP)
	testbed.Until(t, "the refusal of the old token", func() bool {
		_, err := fixed.Put(t.Context(), put)
		return hqueue.CodeOf(err) == hqueue.CodeUnauthenticated
	})
	testbed.Must(rotating.Put(t.Context(), put))
}

func TestAnUnknownMethodAndAMalformedReplyAreReported(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	proxy.Tamper(func(frame []byte) []byte {
		const sequenceBytes = 4
		if at := bytes.Index(frame, []byte("identify")); at >= 0 {
			frame[3] = 3
			return append(frame[:at+len("identify")+sequenceBytes], "\x08\x00\x02\x00\x00\x00\x01\x00"...)
		}
		if bytes.Contains(frame, []byte("publish")) {
			return frame[:len(frame)-8]
		}
		return frame
	})
	if _, err := hqueue.Connect(t.Context(), hqueue.Config{URL: proxy.Address}); !errors.Is(err, hqueue.ErrBrokerTooOld) {
		t.Error(err)
	}
	if err := errorOf(broker.Client(hqueue.Config{URL: proxy.Address}).Queue("q").Put(t.Context(), hqueue.Put{Topic: "t"})); !err.MaybeStored {
		t.Error(err)
	}
}

func TestInvalidSettingsAndPutsNeedNoBroker(t *testing.T) {
	for _, config := range []hqueue.Config{{URL: "zk://a:1"}, {URL: "a"}, {URL: "a:0"}, {Token: "secret"}, {CertFile: "c"}, {CAFile: t.TempDir()}} {
		if _, err := hqueue.NewClient(config); err == nil {
			t.Errorf("%+v", config)
		}
	}
	for _, put := range []hqueue.Put{
		{},
		{Topic: "t", Cron: "* * * * *"},
		{Topic: "t", Name: "n", Every: time.Millisecond},
		{Topic: "t", Name: "n", Delay: 1, IdempotencyKey: "i"},
		{Topic: "t", Delay: 1, DeliverAt: time.Now()},
		{Topic: "t", Value: make([]byte, 16<<20)},
	} {
		if put.Validate() == nil {
			t.Errorf("%.80v", put)
		}
	}
}
