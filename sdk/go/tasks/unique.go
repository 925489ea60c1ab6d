package tasks

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	uniqueHeader    = "hq-unique"
	uniqueKeyPrefix = "hq-unique-"
)

// idHeaders can differ between equal jobs, like the tracing headers.
var idHeaders = []string{wire.KeyHeader, uniqueHeader, "hq-delayed", "hq-outbox", "django-task-id"}

func (t *Task[A]) isUnique(options JobOptions) bool {
	if options.Unique == nil {
		return t.options.Unique
	}
	return *options.Unique
}

func (j Job) checkUnique() error {
	isNamed := j.put.Name != "" || j.put.Cron != "" || j.put.Every != 0
	switch {
	case !j.isUnique || !isNamed:
		return nil
	case j.options.Unique == nil:
		return usagef("task %s is unique, so a job with a Name or a schedule needs the option Unique: new(false)", j.Task())
	default:
		return usagef("a unique job cannot have a Name or a schedule")
	}
}

// makeUnique gives a put the header of a unique job, and a key if the application has given it none.
func makeUnique(put *hqueue.Put, applicationKey string) error {
	arguments, err := canonical(put.Value)
	if err != nil {
		return err
	}
	if strings.HasPrefix(applicationKey, bridge.NoKeyPrefix) {
		applicationKey = ""
	}
	hash := uniqueHash(put.Topic, applicationKey, arguments, put.Headers)
	// The job's options share the map, and a recording shows them as they were given.
	headers := make(map[string]string, len(put.Headers)+1)
	maps.Copy(headers, put.Headers)
	headers[uniqueHeader] = hash
	put.Headers = headers
	put.Key = cmp.Or(applicationKey, uniqueKeyPrefix+hash)
	return nil
}

// uniqueHash follows "Unique jobs" in sdk/protocol.md.
func uniqueHash(task, key string, arguments []byte, headers map[string]string) string {
	input := appendParts(nil, task, key, string(arguments))
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		if !isTracingHeader(name) && !slices.Contains(idHeaders, name) {
			input = appendParts(input, name, headers[name])
		}
	}
	return shortHash(input)
}

func appendParts(input []byte, parts ...string) []byte {
	for _, part := range parts {
		input = binary.BigEndian.AppendUint32(input, uint32(len(part)))
		input = append(input, part...)
	}
	return input
}

// shortHash returns the first 128 bits of a SHA-256, which every SDK uses for the keys that it derives.
func shortHash(input []byte) string {
	hash := sha256.Sum256(input)
	return hex.EncodeToString(hash[:sha256.Size/2])
}
