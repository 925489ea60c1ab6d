package tasks_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

var unique = tasks.TaskOptions{Unique: true}

func TestAUniqueJobHasTheHashOfTheProtocolAndKeepsItsValue(t *testing.T) {
	t.Parallel()
	cases := []struct {
		value   string
		options tasks.JobOptions
		hash    string
	}{
		{value: `{"script":"é"}`, hash: "8a91fda093bd2604134ea6b0f056d4f3"},
		{
			value:   `{"b":[{"y":1,"x":2}],"a":null}`,
			options: tasks.JobOptions{Key: "doc-7", Headers: map[string]string{"tenant": "acme", "traceparent": "1"}},
			hash:    "5cc50cca4573bc4654bcd6d95f5b7d5c",
		},
		// This hash is that of {"id":9007199254740993,"text":"<&>"}. A float64 would round the id.
		{value: `{"text":"\u003c\u0026\u003e","id":9007199254740993}`, hash: "9c5ec4519fc81c07ac4220eb5485e068"},
	}
	broker := testbed.Start(t)
	queue := broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	index := tasks.DefineWith[json.RawMessage](jobs, "index", unique)
	for _, c := range cases {
		receipt := testbed.Must(index.EnqueueWith(t.Context(), json.RawMessage(c.value), c.options))
		var stored []*hqueue.Message
		for message, err := range queue.Scan(t.Context(), hqueue.ScanOptions{Start: receipt.ID.String()}) {
			stored = append(stored, testbed.Must(message, err))
		}
		if len(stored) != 1 || string(stored[0].Value) != c.value || stored[0].Headers["hq-unique"] != c.hash {
			t.Errorf("%s: %+v", c.value, stored)
		}
	}
}

func TestARecordingShowsUniqueJobsAsTheyWereGiven(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	send := tasks.DefineWith[mail](jobs, "send", unique)
	headers := map[string]string{"tenant": "acme"}
	for _, isUnique := range []*bool{nil, new(true), new(false)} {
		testbed.Must(send.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Headers: headers, Unique: isUnique}))
	}
	got := recording.Jobs()
	if len(got) != 3 || !got[0].Unique || !got[1].Unique || got[2].Unique {
		t.Fatalf("%+v", got)
	}
	if options := got[0].Options; options.Key != "" || len(headers) != 1 || !maps.Equal(options.Headers, headers) {
		t.Errorf("%+v", options)
	}
}

func TestAUniqueTaskSaysHowAJobCanHaveANameOrASchedule(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	jobs.Record()
	send := tasks.DefineWith[mail](jobs, "send", unique)
	_, err := send.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Name: "trial"})
	if !strings.Contains(fmt.Sprint(err), "Unique: new(false)") {
		t.Error(err)
	}
	defer func() {
		if value := recover(); !strings.Contains(fmt.Sprint(value), "set Unique in the JobOptions") {
			t.Error(value)
		}
	}()
	send.Handle(ignore, tasks.HandleOptions{Every: time.Hour})
}
