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

// bulkStatement takes a JSON array with the last six parameters of outboxStatement for each job. Its text does not depend on their number,
// so a driver prepares it once.
const bulkStatement = "SELECT hqueue_outbox.put($1::text, job->>0, job->>1, job->>2, (job->>3)::jsonb, " +
	"coalesce((job->>4)::interval, make_interval(secs => extract(epoch FROM (job->>5)::timestamptz - clock_timestamp())))) " +
	"FROM jsonb_array_elements($2::text::jsonb) WITH ORDINALITY AS jobs (job, place) ORDER BY place"

// probeStatement fails outside a transaction, and has no effect inside one.
const probeStatement = "SAVEPOINT hqueue_probe; RELEASE hqueue_probe"

// A Transaction runs a statement in the caller's PostgreSQL transaction. [SQL] and [Pgx] make one.
//
// With either, an enqueue fails for a pool or a connection outside a transaction, because a rollback could not undo the job. Unless the
// handle has a method Rollback, as the drivers' transactions do, they ask the database about that, which takes another round trip.
type Transaction func(ctx context.Context, statement string, arguments ...any) error

// MarshalJSON lets [JobOptions] be written as JSON. It fails unless the transaction is nil, because JSON would lose it.
func (t Transaction) MarshalJSON() ([]byte, error) {
	if t != nil {
		return nil, usagef("a transaction cannot be written as JSON")
	}
	return []byte("null"), nil
}

// SQL adapts a *sql.Tx, or anything else with its method ExecContext. It does not accept a *sql.DB.
func SQL[R any](tx interface {
	ExecContext(context.Context, string, ...any) (R, error)
}) Transaction {
	return adapt(tx, tx.ExecContext)
}

// Pgx adapts a pgx.Tx, or anything else with its method Exec. It does not accept a pool, or a connection outside a transaction.
func Pgx[R any](tx interface {
	Exec(context.Context, string, ...any) (R, error)
}) Transaction {
	return adapt(tx, tx.Exec)
}

func adapt[R any](handle any, exec func(context.Context, string, ...any) (R, error)) Transaction {
	// Such a handle refuses statements once its transaction has ended.
	isTransaction := canRollBack(handle)
	return func(ctx context.Context, statement string, arguments ...any) error {
		if !isTransaction {
			if _, err := exec(ctx, probeStatement); err != nil {
				return fmt.Errorf("a %T is not in a transaction that could undo the job, so pass the result of Begin: %w", handle, err)
			}
		}
		_, err := exec(ctx, statement, arguments...)
		return err
	}
}

// canRollBack recognizes the transactions of database/sql and pgx.
func canRollBack(handle any) bool {
	switch handle.(type) {
	case interface{ Rollback() error }, interface{ Rollback(context.Context) error }:
		return true
	default:
		return false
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

// putInOutbox runs one statement for one or more jobs.
func (r *Registry) putInOutbox(ctx context.Context, tx Transaction, puts []hqueue.Put) error {
	rows := make([][]any, len(puts))
	for i, put := range puts {
		rows[i] = outboxParameters(put)
	}
	statement := outboxStatement
	parameters := rows[0]
	subject := "a job of task " + puts[0].Topic
	if len(rows) > 1 {
		// Strings and nils always have an encoding.
		encoded, _ := json.Marshal(rows)
		statement = bulkStatement
		parameters = []any{string(encoded)}
		subject = fmt.Sprintf("%d jobs", len(rows))
	}
	if err := tx(ctx, statement, append([]any{r.queue}, parameters...)...); err != nil {
		return usagef("cannot put %s into the outbox: %w", subject, err)
	}
	return nil
}

func outboxParameters(put hqueue.Put) []any {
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
	return []any{put.Topic, string(put.Value), key, headers, delay, deliverAt}
}
