package harness

import (
	"fmt"
	"log"
	"os"
	"sync"
	"time"
)

// Lines are written together, so that a job does not wait for its report.
const flushDelay = 20 * time.Millisecond

// Job is the payload that every system carries as JSON.
type Job struct {
	Number int64 `json:"number"`
	WorkMs int64 `json:"work_ms"`
}

// Runner runs jobs and reports their times.
type Runner struct {
	report *os.File
	mutex  sync.Mutex
	lines  []byte
}

// NewRunner opens the report.
func NewRunner(settings Settings) (*Runner, error) {
	report, err := os.OpenFile(settings.Report, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, err
	}
	return &Runner{report: report}, nil
}

// Run runs one job. It is safe for concurrent use.
func (runner *Runner) Run(job Job) {
	started := nowMicros()
	time.Sleep(time.Duration(job.WorkMs) * time.Millisecond)
	finished := nowMicros()
	runner.mutex.Lock()
	defer runner.mutex.Unlock()
	if len(runner.lines) == 0 {
		time.AfterFunc(flushDelay, runner.flush)
	}
	runner.lines = fmt.Appendln(runner.lines, job.Number, started, finished)
}

func (runner *Runner) flush() {
	runner.mutex.Lock()
	lines := runner.lines
	runner.lines = nil
	runner.mutex.Unlock()
	if _, err := runner.report.Write(lines); err != nil {
		log.Fatal(err)
	}
}
