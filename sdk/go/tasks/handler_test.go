package tasks

import (
	"errors"
	"testing"

	hqueue "hqueue.invalid/sdk/go"
)

func TestAJobOfAnUnknownTaskGoesBackWithoutCostingAnAttempt(t *testing.T) {
	err := New("q", Config{}).handle(t.Context(), &hqueue.Message{Topic: "unknown", Value: []byte("not JSON")})
	var busy *hqueue.BusyError
	if !errors.As(err, &busy) {
		t.Error(err)
	}
}
