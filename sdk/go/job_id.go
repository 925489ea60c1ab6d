package hqueue

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"
)

// stampHeader names the delayed put from which a message was released.
const stampHeader = "hq-delayed"

// stampPattern captures a handle, the partition within it, and the index of the message in its put.
var stampPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^([[:xdigit:]]{12}([[:xdigit:]]{4})[[:xdigit:]]{16})(?:\.(\d+))?$`)
})

// JobID returns the id for [Queue.JobStatus], which can be stored, logged or put in a URL. It is empty for a job that is in a
// transaction. The SDK's log has it as job_id.
func (r Receipt) JobID() string {
	if r.Handle != "" || r.ID == (ID{}) {
		return r.Handle
	}
	return storedJobID(r.Partition, r.ID)
}

// withJob fills in the field Job. A producer leaves this until a receipt is read, because most are not.
func (r Receipt) withJob() Receipt {
	r.Job = r.JobID()
	return r
}

// JobID returns the same id as the message's receipt, also if it was delayed.
func (m Message) JobID() string {
	if id := stampedJobID(m.Partition, m.Headers[stampHeader]); id != "" {
		return id
	}
	return storedJobID(m.Partition, m.ID)
}

// checkJobID leaves the form of the id to the broker, so that later versions can add forms.
func checkJobID(jobID string) error {
	if jobID == "" || !utf8.ValidString(jobID) {
		return &Error{Code: CodeInvalid, cause: fmt.Errorf("invalid job id %q", jobID)}
	}
	return nil
}

func storedJobID(partition int, id ID) string {
	return fmt.Sprintf("%d-%d-%d", partition, id.Timestamp, id.Sequence)
}

// stampedJobID returns an empty string unless the stamp is that of a delayed put to this partition.
func stampedJobID(partition int, stamp string) string {
	match := stampPattern().FindStringSubmatch(strings.ToLower(stamp))
	if match == nil || match[2] != fmt.Sprintf("%04x", partition) {
		return ""
	}
	handle := match[1]
	switch index, err := strconv.ParseUint("0"+match[3], 10, 32); {
	case err != nil:
		return ""
	case index == 0:
		return handle
	default:
		return fmt.Sprintf("%s.%d", handle, index)
	}
}
