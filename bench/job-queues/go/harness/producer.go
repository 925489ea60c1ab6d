package harness

import (
	"encoding/json"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Enqueue returns when the server has acknowledged the job.
type Enqueue func(Job) error

// EnqueueMany returns when the server has acknowledged all the jobs.
type EnqueueMany func([]Job) error

type load struct {
	First      int64 `json:"first"`
	Jobs       int64 `json:"jobs"`
	Callers    int   `json:"callers"`
	IntervalUs int64 `json:"interval_us"`
	WorkMs     int64 `json:"work_ms"`
	Batch      int64 `json:"batch"`
}

type reply struct {
	CalledUs       []int64 `json:"called_us"`
	AcknowledgedUs int64   `json:"acknowledged_us"`
}

// ServeLoads enqueues the loads that the driver asks for.
func ServeLoads(version string, enqueue Enqueue, enqueueMany EnqueueMany) error {
	input := json.NewDecoder(os.Stdin)
	output := json.NewEncoder(os.Stdout)
	if err := output.Encode(map[string]string{"version": version + " on " + runtime.Version()}); err != nil {
		return err
	}
	for input.More() {
		var next load
		if err := input.Decode(&next); err != nil {
			return err
		}
		times, err := next.run(enqueue, enqueueMany)
		if err != nil {
			return err
		}
		if err := output.Encode(times); err != nil {
			return err
		}
	}
	return nil
}

func (load load) call(index int64, enqueue Enqueue, enqueueMany EnqueueMany) error {
	if load.Batch == 0 {
		return enqueue(Job{Number: load.First + index, WorkMs: load.WorkMs})
	}
	done := index * load.Batch
	jobs := make([]Job, min(load.Batch, load.Jobs-done))
	for offset := range jobs {
		jobs[offset] = Job{Number: load.First + done + int64(offset), WorkMs: load.WorkMs}
	}
	return enqueueMany(jobs)
}

func (load load) run(enqueue Enqueue, enqueueMany EnqueueMany) (reply, error) {
	jobsPerCall := max(load.Batch, 1)
	calls := (load.Jobs + jobsPerCall - 1) / jobsPerCall
	called := make([]int64, calls)
	began := nowMicros()
	var taken atomic.Int64
	callInTurn := func() error {
		for {
			index := taken.Add(1) - 1
			if index >= calls {
				return nil
			}
			time.Sleep(time.Duration(began+index*load.IntervalUs-nowMicros()) * time.Microsecond)
			called[index] = nowMicros()
			if err := load.call(index, enqueue, enqueueMany); err != nil {
				return err
			}
		}
	}
	var callers errgroup.Group
	for range load.Callers {
		callers.Go(callInTurn)
	}
	err := callers.Wait()
	return reply{CalledUs: called, AcknowledgedUs: nowMicros()}, err
}
