package hqueue_test

import (
	"slices"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
)

func TestAScanHonoursPositionsAndFilters(t *testing.T) {
	t.Parallel()
	q := testbed.Start(t).Queue()
	var ids []string
	for _, topic := range []string{"order.paid", "order.sent", "user"} {
		put := hqueue.Put{Topic: topic, Value: []byte(topic), Headers: map[string]string{"last": topic[len(topic)-1:]}}
		ids = append(ids, testbed.Must(q.Put(t.Context(), put)).ID.String())
	}
	for _, each := range []struct {
		options hqueue.ScanOptions
		want    []string
	}{
		{hqueue.ScanOptions{Start: ids[1], Stop: ids[2]}, []string{"order.sent"}},
		{hqueue.ScanOptions{Start: "-1d1.5h", Filter: hqueue.Filter{TopicPrefixes: []string{"order."}}}, []string{"order.paid", "order.sent"}},
		{hqueue.ScanOptions{Partitions: []int{0}, Filter: hqueue.Filter{Headers: map[string]string{"last": "r"}}}, []string{"user"}},
		{hqueue.ScanOptions{Start: time.Now().Add(time.Hour).Format(time.RFC3339)}, nil},
	} {
		if got := testbed.Values(t, q, each.options); !slices.Equal(got, each.want) {
			t.Errorf("%+v: %v", each.options, got)
		}
	}
	for _, options := range []hqueue.ScanOptions{{Start: "1700000000"}, {Stop: "-"}, {Partitions: []int{65536}}, {Partitions: []int{1}}} {
		var errs []error
		for _, err := range q.Scan(t.Context(), options) {
			errs = append(errs, err)
		}
		if len(errs) != 1 || errs[0] == nil {
			t.Errorf("%+v: %v", options, errs)
		}
	}
}
