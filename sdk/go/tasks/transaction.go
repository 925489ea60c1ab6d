package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
)

// Every parameter is text, which all drivers send in the same way.
const outboxStatement = "SELECT hqueue_outbox.put($1::text, $2::text, $3::text, $4::text, $5::text::jsonb, " +
	"coalesce($6::text::interval, make_interval(secs => extract(epoch FROM $7::text::timestamptz - clock_timestamp()))))"

// A Transaction runs a statement in the caller's PostgreSQL transaction. [SQL] and [Pgx] make one.
type Transaction func(ctx context.Context, statement string, arguments ...any) error

// MarshalJSON lets [JobOptions] be written as JSON. It fails unless the transaction is nil, because JSON would lose it.
func (t Transaction) MarshalJSON() ([]byte, error) {
	if t != nil {
		return nil, usagef("a transaction cannot be written as JSON")
	}
	return []byte("null"), nil
}

// SQL adapts a *sql.Tx, or anything else with its method ExecContext.
func SQL[R any](tx interface {
	ExecContext(context.Context, string, ...any) (R, error)
}) Transaction {
	return withoutResult(tx.ExecContext)
}

// Pgx adapts a pgx.Tx, or anything else with its method Exec.
func Pgx[R any](tx interface {
	Exec(context.Context, string, ...any) (R, error)
}) Transaction {
	return withoutResult(tx.Exec)
}

func withoutResult[R any](exec func(context.Context, string, ...any) (R, error)) Transaction {
	return func(ctx context.Context, statement string, arguments ...any) error {
		_, err := exec(ctx, statement, arguments...)
		return err
	}
}

func (o JobOptions) checkTransaction() error {
	if o.Transaction == nil {
		return nil
	}
	if o.Name != "" || o.Cron != "" || o.Every != 0 || o.IdempotencyKey != "" {
		return usagef("a job in a Transaction cannot have a Name, a schedule or an IdempotencyKey")
	}
	if err := walk([]any{o.Key, o.Headers}, checkEncodable); err != nil {
		return usagef("the key and the headers of a job in a Transaction: %w", err)
	}
	return nil
}

func (tx Transaction) put(ctx context.Context, queue string, put hqueue.Put) error {
	var headers, delay, deliverAt any
	if len(put.Headers) > 0 {
		// A map of strings always has an encoding.
		encoded, _ := json.Marshal(put.Headers)
		headers = string(encoded)
	}
	if put.Delay != 0 {
		delay = fmt.Sprintf("%.6f seconds", put.Delay.Seconds())
	}
	if !put.DeliverAt.IsZero() {
		deliverAt = put.DeliverAt.UTC().Format(time.RFC3339Nano)
	}
	key := cmp.Or(put.Key, bridge.NoKeyPrefix+rand.Text())
	if err := tx(ctx, outboxStatement, queue, put.Topic, string(put.Value), key, headers, delay, deliverAt); err != nil {
		return usagef("cannot put a job of task %s into the outbox: %w", put.Topic, err)
	}
	return nil
}
