package tasks_test

import (
	"context"
	"os"
	"reflect"
	"strings"
	"testing"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

type copiedMail struct {
	To string `json:"to"`
	CC string `json:"cc,omitempty"`
}

func TestTheManualsOptionalFieldFitsOldAndNewCode(t *testing.T) {
	t.Parallel()
	field := reflect.TypeFor[copiedMail]().Field(1)
	declaration := field.Name + " " + field.Type.Name() + " `" + string(field.Tag) + "`"
	if !strings.Contains(string(testbed.Must(os.ReadFile("../../../docs/workers.md"))), declaration) {
		t.Fatal("the manual does not have", declaration)
	}

	broker := testbed.Start(t)
	queue := broker.Queue()
	worker, log := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	tasks.Define[mail](worker, "without").Handle(ignore, tasks.HandleOptions{Attempts: 1})
	tasks.Define[copiedMail](worker, "optional").Handle(func(context.Context, copiedMail) error { return nil }, tasks.HandleOptions{})
	run(t, worker)

	web, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	without := tasks.Define[copiedMail](web, "without")
	optional := tasks.Define[copiedMail](web, "optional")
	unset := copiedMail{To: "ann"}
	set := copiedMail{To: "ann", CC: "bob"}
	waitFor(t, queue, testbed.Must(optional.Enqueue(t.Context(), unset)), "delivered")
	waitFor(t, queue, testbed.Must(optional.Enqueue(t.Context(), set)), "delivered")
	waitFor(t, queue, testbed.Must(without.Enqueue(t.Context(), unset)), "delivered")
	waitFor(t, queue, testbed.Must(without.Enqueue(t.Context(), set)), "dead_lettered")
	testbed.Until(t, "the error", func() bool { return log.Count("unknown field") > 0 })
}
