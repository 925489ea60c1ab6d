package tasks

import (
	"encoding/json"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

var stringOrNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*`)

// markFloats appends ".0" to the argument's large floats if a worker would otherwise refuse them.
//
// Go writes a float below 1e21 as its shortest digits, padded with zeros. In an untyped field, a worker cannot tell that from an integer
// that it would round, such as a time in nanoseconds.
func markFloats[A any](argument A, value []byte) []byte {
	if !hasLongNumber(value) {
		return value
	}
	floats := floatsLikeIntegers(argument)
	if len(floats) == 0 {
		return value
	}
	if _, err := decode[A](value, false); err == nil {
		return value
	}
	return stringOrNumber.ReplaceAllFunc(value, func(token []byte) []byte {
		if floats[string(token)] {
			return []byte(string(token) + ".0")
		}
		return token
	})
}

// floatsLikeIntegers returns the JSON of each large float that has neither a fraction nor an exponent, unless an integer has the same.
func floatsLikeIntegers(argument any) map[string]bool {
	floats := map[string]bool{}
	var integers []string
	_ = walk(argument, func(v reflect.Value) error {
		switch {
		case v.CanInt():
			integers = append(integers, strconv.FormatInt(v.Int(), 10))
		case v.CanUint():
			integers = append(integers, strconv.FormatUint(v.Uint(), 10))
		case v.CanFloat():
			text := strconv.FormatFloat(v.Float(), 'f', -1, v.Type().Bits())
			if len(text) > exactDigits && !strings.Contains(text, ".") {
				floats[text] = true
			}
		case v.Type() == reflect.TypeFor[json.Number]():
			integers = append(integers, v.String())
		}
		return nil
	})
	for _, text := range integers {
		delete(floats, text)
	}
	return floats
}
