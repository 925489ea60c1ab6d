package tasks

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// A float64 holds every integer of up to this many digits.
	exactDigits = 15
	// maxDepth ends a cycle through embedded fields, which encoding/json ignores.
	maxDepth = 1000
)

var (
	// escape matches a surrogate pair, a lone surrogate as its group, or the start of any other escape.
	escape        = regexp.MustCompile(`\\(?i:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)`)
	jsonMarshaler = reflect.TypeFor[json.Marshaler]()
	textMarshaler = reflect.TypeFor[encoding.TextMarshaler]()
)

// encode fails where encoding/json would silently change the argument, unless isLossy allows that.
func encode[A any](argument A, isLossy bool) ([]byte, error) {
	value, err := json.Marshal(argument)
	if err != nil {
		return nil, err
	}
	if !isObject(value) {
		return nil, fmt.Errorf("it must be a JSON object, and this %T is not", argument)
	}
	if isLossy {
		return value, nil
	}
	return markFloats(argument, value), cmp.Or(walk(argument, checkEncodable), checkUnicode(value))
}

// canonical rewrites JSON as every SDK does to compare jobs: with sorted fields, and only the escapes that are required.
func canonical(value []byte) ([]byte, error) {
	// Value.Canonicalize would round large integers. What to refuse is up to encode.
	return jsontext.AppendFormat(nil, value, jsontext.ReorderRawObjects(true), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// decode fails where encoding/json would silently change the value, unless isLossy allows that.
func decode[A any](value []byte, isLossy bool) (argument A, err error) {
	decoder := json.NewDecoder(bytes.NewReader(value))
	// A field that a newer producer has added must not be lost silently. The retry may reach a newer worker.
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&argument); err != nil || isLossy {
		return argument, err
	}
	if err := checkUnicode(value); err != nil || !hasLongNumber(value) {
		return argument, err
	}
	var exact A
	decoder = json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	// The two are equal if the type decodes its untyped numbers exactly by itself.
	if err := decoder.Decode(&exact); err != nil || reflect.DeepEqual(argument, exact) {
		return argument, err
	}
	return argument, walk(exact, checkUntypedNumber)
}

// isObject reports whether valid JSON is an object.
func isObject(value []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(value), []byte("{"))
}

func checkUnicode(value []byte) error {
	if !utf8.Valid(value) {
		return errors.New("the JSON is not UTF-8")
	}
	if !bytes.Contains(value, []byte(`\ud`)) && !bytes.Contains(value, []byte(`\uD`)) {
		return nil
	}
	for _, match := range escape.FindAllSubmatch(value, -1) {
		if match[1] != nil {
			return fmt.Errorf("%s is half of a surrogate pair", match[0])
		}
	}
	return nil
}

func hasLongNumber(value []byte) bool {
	digits := 0
	for _, character := range value {
		digits++
		if character < '0' || character > '9' {
			digits = 0
		}
		if digits > exactDigits {
			return true
		}
	}
	return false
}

func checkUntypedNumber(v reflect.Value) error {
	if v.Kind() != reflect.Interface || v.IsNil() || v.Elem().Type() != reflect.TypeFor[json.Number]() {
		return nil
	}
	text := v.Elem().String()
	rounded, err := strconv.ParseFloat(text, 64)
	if !strings.ContainsAny(text, ".eE") && strconv.FormatFloat(rounded, 'f', 0, 64) != text {
		return fmt.Errorf("an untyped field would round %s: give it an integer type, or json.Number", text)
	}
	return err
}

func checkEncodable(v reflect.Value) error {
	if v.Kind() == reflect.String && !utf8.ValidString(v.String()) {
		return errors.New("a string is not UTF-8")
	}
	if v.Kind() != reflect.Struct || v.IsZero() {
		return nil
	}
	for i := range v.NumField() {
		if field := v.Type().Field(i); field.IsExported() || field.Anonymous {
			return nil
		}
	}
	return fmt.Errorf("%v has no exported field, so JSON would lose its content", v.Type())
}

// A check returns an error for a value that JSON would change.
type check func(reflect.Value) error

// walk checks every value that encoding/json visits, apart from those that encode themselves.
func walk(argument any, c check) error {
	return c.visit(reflect.ValueOf(argument), 0)
}

func (c check) visit(v reflect.Value, depth int) error {
	if !v.IsValid() || depth > maxDepth || encodesItself(v) {
		return nil
	}
	return cmp.Or(c(v), c.visitParts(v, depth+1))
}

func (c check) visitParts(v reflect.Value, depth int) (err error) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return c.visit(v.Elem(), depth)
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return nil
		}
		for i := 0; i < v.Len() && err == nil; i++ {
			err = c.visit(v.Index(i), depth)
		}
	case reflect.Map:
		for entries := v.MapRange(); entries.Next() && err == nil; {
			err = cmp.Or(c.visit(entries.Key(), depth), c.visit(entries.Value(), depth))
		}
	case reflect.Struct:
		for i := 0; i < v.NumField() && err == nil; i++ {
			switch field := v.Type().Field(i); {
			case field.Tag.Get("json") == "-":
			case field.Anonymous && reflect.Indirect(v.Field(i)).Kind() == reflect.Struct && depth <= maxDepth:
				// The fields of an embedded struct count as those of the outer one.
				err = c.visitParts(reflect.Indirect(v.Field(i)), depth+1)
			case field.IsExported():
				err = c.visit(v.Field(i), depth)
			}
		}
	}
	return err
}

func encodesItself(v reflect.Value) bool {
	if v.CanAddr() && v.Kind() != reflect.Pointer {
		v = v.Addr()
	}
	return v.Type().Implements(jsonMarshaler) || v.Type().Implements(textMarshaler)
}
