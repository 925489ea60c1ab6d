// Package wire encodes and decodes the parts of idl/hqueue.thrift that the SDK uses, in Thrift's strict binary protocol.
package wire

import "encoding/binary"

// The type tags of the binary protocol.
const (
	typeStop   = 0
	typeBool   = 2
	typeByte   = 3
	typeDouble = 4
	typeI16    = 6
	typeI32    = 8
	typeI64    = 10
	typeString = 11
	typeStruct = 12
	typeMap    = 13
	typeSet    = 14
	typeList   = 15
	typeUUID   = 16
)

// Fields holds the encoded fields of a struct or of a method's arguments, without the closing byte. Its methods append one field.
type Fields []byte

func (f Fields) header(kind byte, id uint16) Fields {
	return binary.BigEndian.AppendUint16(append(f, kind), id)
}

func (f Fields) count(count int) Fields {
	return binary.BigEndian.AppendUint32(f, uint32(count))
}

func (f Fields) text(value string) Fields {
	return append(f.count(len(value)), value...)
}

// Flag appends a bool if it is true.
func (f Fields) Flag(id uint16, value bool) Fields {
	if !value {
		return f
	}
	return append(f.header(typeBool, id), 1)
}

// I16 appends an i16.
func (f Fields) I16(id uint16, value int) Fields {
	return binary.BigEndian.AppendUint16(f.header(typeI16, id), uint16(value))
}

// I32 appends an i32.
func (f Fields) I32(id uint16, value int) Fields {
	return binary.BigEndian.AppendUint32(f.header(typeI32, id), uint32(value))
}

// I64 appends an i64.
func (f Fields) I64(id uint16, value int64) Fields {
	return binary.BigEndian.AppendUint64(f.header(typeI64, id), uint64(value))
}

// OptionalI64 appends an i64 unless it is zero.
func (f Fields) OptionalI64(id uint16, value int64) Fields {
	if value == 0 {
		return f
	}
	return f.I64(id, value)
}

// String appends a string or a binary.
func (f Fields) String(id uint16, value string) Fields {
	return f.header(typeString, id).text(value)
}

// OptionalString appends a string unless it is empty.
func (f Fields) OptionalString(id uint16, value string) Fields {
	if value == "" {
		return f
	}
	return f.String(id, value)
}

// Bytes appends a binary.
func (f Fields) Bytes(id uint16, value []byte) Fields {
	return append(f.header(typeString, id).count(len(value)), value...)
}

// Strings appends a list of strings.
func (f Fields) Strings(id uint16, values []string) Fields {
	f = append(f.header(typeList, id), typeString).count(len(values))
	for _, value := range values {
		f = f.text(value)
	}
	return f
}

// NoI16s appends an empty list of i16.
func (f Fields) NoI16s(id uint16) Fields {
	return append(f.header(typeList, id), typeI16).count(0)
}

// Map appends a map of strings.
func (f Fields) Map(id uint16, values map[string]string) Fields {
	f = append(f.header(typeMap, id), typeString, typeString).count(len(values))
	for name, value := range values {
		f = f.text(name).text(value)
	}
	return f
}

// Struct appends a struct.
func (f Fields) Struct(id uint16, fields Fields) Fields {
	return append(append(f.header(typeStruct, id), fields...), typeStop)
}

// Structs appends a list of structs.
func (f Fields) Structs(id uint16, items ...Fields) Fields {
	f = append(f.header(typeList, id), typeStruct).count(len(items))
	for _, item := range items {
		f = append(append(f, item...), typeStop)
	}
	return f
}
