// Package harness is the part of a Go producer and worker that is the same for every system.
package harness

import (
	"fmt"
	"os"
	"strconv"
)

// Settings holds what the driver tells every program. bench/README.md describes the interface.
type Settings struct {
	URL         string
	Concurrency int
	Report      string
	IsProducer  bool
}

// ReadSettings reads the arguments and the environment.
func ReadSettings() (Settings, error) {
	concurrency, err := strconv.Atoi(os.Getenv("JOBS_CONCURRENCY"))
	if err != nil {
		return Settings{}, fmt.Errorf("JOBS_CONCURRENCY: %w", err)
	}
	return Settings{
		URL:         os.Getenv("JOBS_URL"),
		Concurrency: concurrency,
		Report:      os.Getenv("JOBS_REPORT"),
		IsProducer:  len(os.Args) > 1 && os.Args[1] == "produce",
	}, nil
}
