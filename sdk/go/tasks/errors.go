package tasks

import (
	"fmt"

	hqueue "hqueue.invalid/sdk/go"
)

// A usageError is a mistake of the caller. Like any failed call, it has an [*hqueue.Error] in its chain.
type usageError struct {
	error
}

func usagef(format string, arguments ...any) error {
	return usageError{fmt.Errorf(format, arguments...)}
}

func (e usageError) Unwrap() []error {
	return []error{e.error, &hqueue.Error{Code: hqueue.CodeClient}}
}
