package wire

import (
	"strings"
	"unicode/utf8"
)

// These stand for the middle of a shortened text.
const (
	reasonGap = "…"
	TraceGap  = "\n...\n"
)

// FitReason fits a reason into maxBytes of valid UTF-8.
func FitReason(text string, maxBytes int) string {
	return Shorten(text, maxBytes, reasonGap)
}

// Shorten fits a text into maxBytes of valid UTF-8. It keeps the start, which says what has failed, and the end, which often says why.
func Shorten(text string, maxBytes int, gap string) string {
	text = strings.ToValidUTF8(text, "?")
	if len(text) <= maxBytes {
		return text
	}
	headEnd := (maxBytes - len(gap)) / 2
	tailStart := len(text) - headEnd
	for !utf8.RuneStart(text[headEnd]) {
		headEnd--
	}
	for !utf8.RuneStart(text[tailStart]) {
		tailStart++
	}
	return text[:headEnd] + gap + text[tailStart:]
}
