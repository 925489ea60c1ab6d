package hqueue

import (
	"regexp"
	"strconv"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

var (
	// A number with fewer than 13 digits is more likely to be seconds or a date than a time in 1970.
	idPattern  = regexp.MustCompile(`^(?:(\d{1,18}):(\d{1,5})|(\d{13}))$`)
	agoPattern = regexp.MustCompile(`^-(?:(\d{1,5}(?:\.\d+)?)d)?((?:\d+(?:\.\d+)?(?:ms|s|m|h))*)$`)
)

// parsePosition resolves a position by this machine's clock, because a scanner takes only ids.
func parsePosition(text string, now time.Time) (wire.ID, error) {
	if text == "earliest" {
		return wire.ID{}, nil
	}
	if text == "latest" || text == "now" {
		return wire.ID{Timestamp: now.UnixMilli() + 1}, nil
	}
	// The patterns admit only numbers that parse, and an empty part counts as zero.
	if parts := idPattern.FindStringSubmatch(text); parts != nil {
		timestamp, _ := strconv.ParseInt(parts[1]+parts[3], 10, 64)
		if sequence, _ := strconv.Atoi(parts[2]); fitsI16(sequence) {
			return wire.ID{Timestamp: timestamp, Sequence: sequence}, nil
		}
	}
	if parts := agoPattern.FindStringSubmatch(text); parts != nil && text != "-" {
		days, _ := strconv.ParseFloat(parts[1], 64)
		if rest, err := time.ParseDuration("0s" + parts[2]); err == nil {
			return idAt(now.Add(-rest).Add(-time.Duration(days * float64(24*time.Hour)))), nil
		}
	}
	if moment, err := time.Parse(time.RFC3339, text); err == nil {
		return idAt(moment), nil
	}
	const expected = "earliest, latest, -10m, 1700000000000:12, epoch milliseconds or 2026-03-29T02:30:00Z"
	return wire.ID{}, errorf("invalid position %q: expected %s", text, expected)
}

func idAt(moment time.Time) wire.ID {
	return wire.ID{Timestamp: max(0, moment.UnixMilli())}
}

func successor(id wire.ID) wire.ID {
	if !fitsI16(id.Sequence + 1) {
		return wire.ID{Timestamp: id.Timestamp + 1}
	}
	return wire.ID{Timestamp: id.Timestamp, Sequence: id.Sequence + 1}
}
