package tasks

import (
	"cmp"
	"maps"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
)

// A Job is a call of a task that is ready for [Registry.EnqueueMany].
type Job struct {
	registry *Registry
	argument any
	options  JobOptions
	isUnique bool
	// put has no key if the job can go to any partition.
	put hqueue.Put
	// err says why the job is invalid.
	err error
}

// Job encodes a job without enqueueing it. If it is invalid, [Registry.EnqueueMany] reports that.
func (t *Task[A]) Job(argument A, options JobOptions) Job {
	options.Headers = maps.Clone(options.Headers)
	// A handler may pass on the headers of its own job.
	delete(options.Headers, uniqueHeader)
	value, err := encode(argument, t.registry.config.LossyArguments)
	if err == nil && options.IdempotencyKey != "" {
		value, err = canonical(value)
	}
	job := Job{registry: t.registry, argument: argument, options: options, isUnique: t.isUnique(options), put: options.put(t.name, value)}
	if err == nil && job.isUnique {
		err = makeUnique(&job.put, options.Key)
	}
	if err != nil {
		job.err = usagef("the argument of task %s: %w", t.name, err)
	} else {
		job.err = cmp.Or(job.checkUnique(), options.checkTransaction(), job.put.Validate())
	}
	return job
}

// Task returns the name of the job's task.
func (j Job) Task() string {
	return j.put.Topic
}

// Argument returns the argument as it was given.
func (j Job) Argument() any {
	return j.argument
}

// in returns the job as a part of the transaction, unless that is nil.
func (j Job) in(tx Transaction) Job {
	switch {
	case tx == nil || j.err != nil:
	case j.options.Transaction != nil:
		j.err = usagef("a job of EnqueueManyIn cannot have a Transaction of its own")
	default:
		j.options.Transaction = tx
		j.err = j.options.checkTransaction()
	}
	return j
}

func (o JobOptions) put(task string, value []byte) hqueue.Put {
	key := cmp.Or(o.Key, o.Name)
	if key == "" && o.IdempotencyKey != "" {
		key = bridge.NoKeyPrefix + shortHash([]byte(o.IdempotencyKey))
	}
	return hqueue.Put{
		Topic:          task,
		Value:          value,
		Key:            key,
		Headers:        o.Headers,
		IdempotencyKey: o.IdempotencyKey,
		Delay:          o.Delay,
		DeliverAt:      o.DeliverAt,
		Name:           o.Name,
		KeepPending:    o.KeepPending,
		Cron:           o.Cron,
		TimeZone:       o.TimeZone,
		Every:          o.Every,
	}
}
