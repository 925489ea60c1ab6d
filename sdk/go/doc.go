// Package hqueue is the Go client of HQueue. It puts messages into queues, reads them back, and runs workers that handle them.
//
// [Connect] returns a [Client], which hands out a [Queue] for each name. [Queue.Put] stores one message, and a [Producer] stores many
// in batches. [Queue.Subscribe] runs a [Handler], and [Queue.Scan] reads without consuming. The package tasks builds typed background
// jobs on these. Clients, queues, producers and workers are safe for concurrent use.
//
// Every error that the package returns is or wraps an [*Error]. Options and results are structs that may gain fields, so name the
// fields in literals. The zero value of an option selects its default.
package hqueue
