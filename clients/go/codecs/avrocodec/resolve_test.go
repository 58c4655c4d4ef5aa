package avrocodec

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The conformance suite has the cases that all libraries share.

func none(func(string, string) bool) {}

func recordOf(fields string) string {
	return `{"type":"record","name":"R","fields":[` + fields + `]}`
}

// resolved reads a payload as a Read, and returns the result as text.
func resolved[Read any](writer, payload, reader string) string {
	decode, err := Resolve(writer, none, reader, none)
	if err != nil {
		panic(err)
	}
	var read Read
	if err := decode([]byte(payload), &read); err != nil {
		return "refused: " + err.Error()
	}
	return fmt.Sprint(read)
}

func TestAReaderGetsTheValueOrARefusal(t *testing.T) {
	node, nulls := recordOf(`{"name":"next","type":["null","R"]}`), `{"type":"array","items":"null"}`
	renamed := recordOf(`{"name":"a","type":"int","aliases":["b"]}`)
	for _, one := range [][2]string{
		{resolved[holder[int]](recordOf(`{"name":"b","type":"int"}`), "\x80\x04", renamed), "{256}"},
		{resolved[holder[int8]](recordOf(`{"name":"b","type":"int"}`), "\x80\x04", renamed), "refused: a:"},
		{resolved[holder[string]](recordOf(""), "", recordOf(`{"name":"a","type":"int","default":1}`)), "refused"},
		{resolved[any](recordOf(""), "", recordOf(`{"name":"a","type":"long","default":9223372036854775807}`)), "refused: a:"},
		{resolved[string](`"bytes"`, "abc", `"string"`), "abc"},
		{resolved[[]byte](`"string"`, "\x02a", `"bytes"`), "[97]"},
		{resolved[any](`"string"`, "\x04a", `"string"`), "refused"},
		{resolved[any](`"int"`, "", `"long"`), "refused"},
		{resolved[any](node, strings.Repeat("\x02", 2*maxDepth)+"\x00", node), "refused"},
		{resolved[any](nulls, "\xfe\xff\xff\xff\x07\x00", nulls), "refused"},
	} {
		if !strings.HasPrefix(one[0], one[1]) {
			t.Errorf("expected %q, got %.200q", one[1], one[0])
		}
	}
}

func TestARoundedDefaultIsNotWritten(t *testing.T) {
	schema := `{"type":"record","name":"I","fields":[{"name":"b","type":"long","default":9223372036854775807}]}`
	expect(t, roundTrip[any](schema, object{}), "write a: b:")
	expect(t, roundTrip[any](schema, object{"b": 1}), "map[b:1]")
}

func TestALocalTimestampKeepsItsClock(t *testing.T) {
	local := `{"type":"long","logicalType":"local-timestamp-millis"}`
	expect(t, roundTrip[any](local, time.Date(2026, 1, 31, 12, 0, 0, 1, time.Local)), "2026-01-31 12:00:00 ")
	expect(t, roundTrip[any](local, time.Date(2026, 1, 31, 12, 0, 0, 0, time.FixedZone("", 60))), "write a:")
}
