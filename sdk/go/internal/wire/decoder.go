package wire

import (
	"encoding/binary"
	"errors"
	"math"
	"reflect"
)

// ErrMalformed reports a frame that is not what the protocol allows.
var ErrMalformed = errors.New("the broker sent a malformed frame")

const (
	// The IDL nests about six levels. The limit keeps a hostile frame from exhausting the stack.
	maxDepth = 32
	// An empty struct takes one byte in a frame and over a hundred in memory, so decoding has a budget. The smallest real message with a
	// header needs about ten times its encoded size.
	budgetPerByte = 16
	baseBudget    = 1 << 20
	// Estimates of what the runtime allocates for a map of strings.
	mapCost      = 384
	mapEntryCost = 64
)

// A decoder reads one frame. After its first failure, every read returns a zero value and every loop ends.
type decoder struct {
	data   []byte
	budget int
	depth  int
	failed bool
	// kind is the type of the value that comes next, or typeStop once that has been read.
	kind byte
}

func newDecoder(frame []byte) *decoder {
	return &decoder{data: frame, budget: baseBudget + budgetPerByte*len(frame), kind: typeStruct}
}

func (d *decoder) err() error {
	if d.failed {
		return ErrMalformed
	}
	return nil
}

func (d *decoder) require(condition bool) bool {
	d.failed = d.failed || !condition
	return !d.failed
}

// take returns part of the frame. Its capacity is cut, so that appending to a message's value cannot overwrite the next message.
func (d *decoder) take(size int) []byte {
	if !d.require(size >= 0 && size <= len(d.data)) {
		return nil
	}
	taken := d.data[:size:size]
	d.data = d.data[size:]
	return taken
}

func (d *decoder) unsigned(size int) uint64 {
	var padded [8]byte
	copy(padded[8-size:], d.take(size))
	return binary.BigEndian.Uint64(padded[:])
}

// count reads the size of a collection, and charges cost bytes for each element.
func (d *decoder) count(cost int) int {
	count := int(int32(d.unsigned(4)))
	if !d.require(count >= 0 && count <= len(d.data) && (cost == 0 || count <= d.budget/cost)) {
		return 0
	}
	d.budget -= count * cost
	return count
}

func (d *decoder) expect(kind byte) {
	d.require(d.kind == kind)
	d.kind = typeStop
}

func (d *decoder) bool() bool {
	d.expect(typeBool)
	return d.unsigned(1) != 0
}

func (d *decoder) i16() int {
	d.expect(typeI16)
	return int(int16(d.unsigned(2)))
}

func (d *decoder) i32() int {
	d.expect(typeI32)
	return int(int32(d.unsigned(4)))
}

func (d *decoder) i64() int64 {
	d.expect(typeI64)
	return int64(d.unsigned(8))
}

func (d *decoder) double() float64 {
	d.expect(typeDouble)
	return math.Float64frombits(d.unsigned(8))
}

func (d *decoder) bytes() []byte {
	d.expect(typeString)
	return d.take(d.count(0))
}

func (d *decoder) string() string {
	return string(d.bytes())
}

func (d *decoder) stringMap() map[string]string {
	d.expect(typeMap)
	nameKind := byte(d.unsigned(1))
	valueKind := byte(d.unsigned(1))
	count := d.count(mapEntryCost)
	if count == 0 {
		return nil
	}
	d.budget -= mapCost
	values := make(map[string]string, count)
	for ; count > 0 && !d.failed; count-- {
		d.kind = nameKind
		name := d.string()
		d.kind = valueKind
		values[name] = d.string()
	}
	return values
}

// fields reads a struct. It calls read for each field, and skips the field if read leaves it alone.
func (d *decoder) fields(read func(id int)) {
	d.expect(typeStruct)
	for !d.failed {
		d.kind = byte(d.unsigned(1))
		if d.kind == typeStop {
			return
		}
		read(int(d.unsigned(2)))
		if d.kind != typeStop {
			d.skip()
		}
	}
}

// list never returns nil for a valid list, so that an empty list differs from an absent one.
func list[T any](d *decoder, read func(*decoder) T) []T {
	d.expect(typeList)
	kind := byte(d.unsigned(1))
	items := make([]T, d.count(int(reflect.TypeFor[T]().Size())))
	for i := 0; i < len(items) && !d.failed; i++ {
		d.kind = kind
		items[i] = read(d)
	}
	return items
}

func (d *decoder) skip() {
	d.depth++
	if d.require(d.depth <= maxDepth) {
		d.skipValue()
	}
	d.depth--
	d.kind = typeStop
}

func (d *decoder) skipValue() {
	switch d.kind {
	case typeBool, typeByte:
		d.take(1)
	case typeI16:
		d.take(2)
	case typeI32:
		d.take(4)
	case typeI64, typeDouble:
		d.take(8)
	case typeUUID:
		d.take(16)
	case typeString:
		d.bytes()
	case typeStruct:
		d.fields(func(int) {})
	case typeList, typeSet:
		d.skipElements(d.take(1))
	case typeMap:
		d.skipElements(d.take(2))
	default:
		d.failed = true
	}
}

func (d *decoder) skipElements(kinds []byte) {
	for count := d.count(0); count > 0 && !d.failed; count-- {
		for _, kind := range kinds {
			d.kind = kind
			d.skip()
		}
	}
}
