package hqueue

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A terseError does not quote its cause.
type terseError struct {
	text  string
	cause error
}

func (e *terseError) Error() string { return e.text }
func (e *terseError) Unwrap() error { return e.cause }

func TestTheReasonHasEachCauseOnce(t *testing.T) {
	refused := errors.New("refused")
	hidden := &terseError{"cannot save", refused}
	cycle := &terseError{text: "first"}
	cycle.cause = &terseError{"second", cycle}
	for reason, err := range map[string]error{
		"cannot save; caused by: refused":           hidden,
		"order 17: cannot save; caused by: refused": Reject(fmt.Errorf("order 17: %w", hidden)),
		"dial: refused":                         fmt.Errorf("dial: %w", refused),
		"late\ncannot save; caused by: refused": errors.Join(errors.New("late"), hidden),
		"no route; caused by: late\nrefused":    &terseError{"no route", errors.Join(errors.New("late"), refused)},
		"first; caused by: second":              cycle,
	} {
		if verdict := verdictOf(err); verdict.Reason != reason || verdict.Failure == 0 {
			t.Errorf("got %q instead of %q", verdict.Reason, reason)
		}
	}
	for reason, err := range map[string]error{
		"panic: cannot save; caused by: refused": hidden,
		"panic: broken":                          &terseError{"broken", (*terseError)(nil)},
	} {
		if verdict := verdictOfPanic(err); verdict.Reason != reason {
			t.Errorf("got %q instead of %q", verdict.Reason, reason)
		}
	}
}

func TestARejectionCountsBehindManyCauses(t *testing.T) {
	err := Reject(errors.New("never"))
	for number := range 2000 {
		err = &terseError{fmt.Sprintf("<%d>", number), err}
	}
	if verdict := verdictOf(err); verdict.Failure != wire.Rejected || strings.Count(verdict.Reason, "caused by") != maxCauses {
		t.Error(verdict.Failure, verdict.Reason)
	}
}

func TestALongReasonKeepsWholeCharactersOfBothEnds(t *testing.T) {
	expected := regexp.MustCompile(`^query\?x*€+…€+x*; caused by: refused$`)
	for _, padding := range []string{"", "x", "xx"} {
		reason := verdictOf(&terseError{"query\xff" + padding + strings.Repeat("€", 2000) + padding, errors.New("refused")}).Reason
		if len(reason) > maxReasonBytes || !utf8.ValidString(reason) || !expected.MatchString(reason) {
			t.Error(reason)
		}
	}
}
