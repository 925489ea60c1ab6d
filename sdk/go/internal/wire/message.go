package wire

// KeyHeader is the header that holds a message's key.
const KeyHeader = "hq-key"

// An ID is a TMessageID.
type ID struct {
	Timestamp int64
	Sequence  int
}

// Before reports whether id comes earlier in its partition than other.
func (id ID) Before(other ID) bool {
	return id.Timestamp < other.Timestamp || (id.Timestamp == other.Timestamp && id.Sequence < other.Sequence)
}

// Fields encodes the id.
func (id ID) Fields() Fields {
	return Fields{}.I64(MessageIDTimestamp, id.Timestamp).I16(MessageIDSequenceID, id.Sequence)
}

func (d *decoder) id() (value ID) {
	d.fields(func(id int) {
		switch id {
		case MessageIDTimestamp:
			value.Timestamp = d.i64()
		case MessageIDSequenceID:
			value.Sequence = d.i16()
		}
	})
	return value
}

// A Message is a TMessage.
type Message struct {
	ID      ID
	Topic   string
	Value   []byte
	Headers map[string]string
	// Key is a copy of the key's header, which stays the same if a handler changes Headers.
	Key string
}

func (d *decoder) message() (message Message) {
	hasID := false
	d.fields(func(id int) {
		switch id {
		case MessageID:
			message.ID = d.id()
			hasID = true
		case MessageTopic:
			message.Topic = d.string()
		case MessageValue:
			message.Value = d.bytes()
		case MessageHeaders:
			message.Headers = d.stringMap()
		}
	})
	d.require(hasID)
	message.Key = message.Headers[KeyHeader]
	return message
}

// Messages decodes a list of TMessage.
func Messages(reply Reply) ([]Message, error) { return results(reply, (*decoder).message) }

// EncodeMessage returns a TMessage. A key that is not empty replaces the one in the headers.
func EncodeMessage(topic string, value []byte, headers map[string]string, key string) Fields {
	const overheadBytes = 48
	fields := make(Fields, 0, overheadBytes+len(topic)+len(value)+len(key)).String(MessageTopic, topic).Bytes(MessageValue, value)
	count := len(headers)
	if _, isReplaced := headers[KeyHeader]; key != "" && !isReplaced {
		count++
	}
	if count == 0 {
		return fields
	}
	fields = append(fields.header(typeMap, MessageHeaders), typeString, typeString).count(count)
	if key != "" {
		fields = fields.text(KeyHeader).text(key)
	}
	for name, text := range headers {
		if key == "" || name != KeyHeader {
			fields = fields.text(name).text(text)
		}
	}
	return fields
}
