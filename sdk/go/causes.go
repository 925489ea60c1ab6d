package hqueue

import (
	"slices"
	"strings"
)

const (
	// More inner errors would not fit into a reason.
	maxCauses = 15
	// A chain of errors that is deeper than this is a cycle.
	maxErrorDepth = 100_000
)

// withCauses appends the text of each error inside err, unless it is quoted already, as by %w and [errors.Join].
// The broker hides these causes from the grant monitor.
func withCauses(text string, err error) string {
	pending := innerErrors(err)
	for range maxCauses {
		if len(pending) == 0 {
			break
		}
		if cause := textOf(pending[0]); !strings.Contains(text, cause) {
			text += "; caused by: " + cause
		}
		pending = slices.Concat(innerErrors(pending[0]), pending[1:])
	}
	return text
}

// isCyclic reports whether [errors.As] could search err for ever.
func isCyclic(err error, depth int) bool {
	return depth > maxErrorDepth || slices.ContainsFunc(innerErrors(err), func(inner error) bool { return isCyclic(inner, depth+1) })
}

// innerErrors returns nothing if Unwrap panics, as it may for a nil pointer.
func innerErrors(err error) []error {
	defer func() { _ = recover() }()
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		if inner := wrapper.Unwrap(); inner != nil {
			return []error{inner}
		}
	case interface{ Unwrap() []error }:
		return wrapper.Unwrap()
	}
	return nil
}

// textOf returns an empty string if Error panics.
func textOf(err error) string {
	defer func() { _ = recover() }()
	return err.Error()
}
