package wire

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
)

func pushFrame() []byte {
	message := EncodeMessage("t", []byte("value"), map[string]string{"a": "1"}, "k").Struct(MessageID, ID{7, 1}.Fields())
	push := Fields{}.I64(PushPushID, 1).String(PushOrdering, "key").Structs(PushMessages, message, message)
	unknown := Fields{}.Map(1, map[string]string{"x": "y"}).Strings(2, []string{"z"}).Flag(3, true)
	return append(Fields{}.Struct(99, unknown).Structs(BrokerFramePushes, push).Strings(BrokerFrameOwners, nil), typeStop)
}

func TestAFrameIsDecodedPastUnknownFields(t *testing.T) {
	frame, err := DecodeBrokerFrame(pushFrame())
	if err != nil || frame.Owners == nil || len(frame.Pushes) != 1 {
		t.Fatal(frame, err)
	}
	messages := frame.Pushes[0].Messages
	_ = append(messages[0].Value, bytes.Repeat([]byte("x"), 80)...)
	if m := messages[1]; m.Key != "k" || m.Headers["a"] != "1" || string(m.Value) != "value" || m.ID != (ID{7, 1}) {
		t.Errorf("%+v", m)
	}
}

func TestEveryTruncationIsMalformed(t *testing.T) {
	frame := pushFrame()
	for size := range len(frame) {
		if _, err := DecodeBrokerFrame(frame[:size]); !errors.Is(err, ErrMalformed) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestHostileFramesTakeLittleMemory(t *testing.T) {
	const size = 1 << 20
	pushes := append(Fields{}.header(typeList, BrokerFramePushes), typeStruct)
	for name, frame := range map[string][]byte{
		"a huge count":     append(bytes.Clone(pushes), 0x7f, 0xff, 0xff, 0xff),
		"a negative count": append(bytes.Clone(pushes), 0xff, 0xff, 0xff, 0xff),
		"empty structs":    append(Fields(bytes.Clone(pushes)).count(size), make([]byte, size+1)...),
		"deep nesting":     bytes.Repeat(Fields{}.header(typeStruct, 99), size/3),
		"a wrong type":     append(Fields{}.I32(BrokerFramePushes, 1), typeStop),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := DecodeBrokerFrame(frame)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, ErrMalformed) || allocated > size {
			t.Errorf("%s: %v after %d bytes", name, err, allocated)
		}
	}
	if _, err := ReadFrame(bytes.NewReader([]byte("HTTP/1.1 400"))); !errors.Is(err, ErrMalformed) {
		t.Error(err)
	}
}

func TestManyLargeResultsAreSplitIntoFramesOfAtMostOneMiB(t *testing.T) {
	verdict := Verdict{Failure: Failed, Reason: string(make([]byte, 1024)), Trace: string(make([]byte, 4096))}
	results := make([]Result, 1000)
	for i := range results {
		results[i].Verdict = verdict
	}
	total := 0
	for stream := bytes.NewReader(ConsumerFrame{Results: results, Detach: true}.Append(nil)); stream.Len() > 0; {
		frame, err := ReadFrame(stream)
		if err != nil || len(frame) > 1<<20 {
			t.Fatal(len(frame), err)
		}
		d := newDecoder(frame)
		d.fields(func(id int) {
			if id == ConsumerFrameResults {
				total += len(list(d, func(d *decoder) bool { d.skip(); return true }))
			} else if stream.Len() > 0 {
				t.Error("a field other than the results comes before the last frame:", id)
			}
		})
	}
	if total != len(results) {
		t.Error(total)
	}
}

func FuzzDecoding(f *testing.F) {
	f.Add(pushFrame())
	f.Add([]byte("\x80\x01\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00\x0f\x00\x00\x0c\x00\x00\x00\x01\x00\x00"))
	f.Fuzz(func(t *testing.T, frame []byte) {
		check := func(_ any, err error) {
			if err != nil && !errors.Is(err, ErrMalformed) {
				t.Error(err)
			}
		}
		check(DecodeBrokerFrame(frame))
		if reply, err := ParseReply(frame, 0); err == nil {
			again := func() Reply { copied := *reply.result; return Reply{&copied} }
			check(DecodeOutcomes(again()))
			check(DecodeAttached(again()))
			check(DecodeExplanation(again()))
			check(DecodeSchedules(again()))
			check(DecodeLags(again()))
			check(Messages(again()))
		}
	})
}
