package avrocodec

import (
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"
)

const (
	decimal = `{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}`
	fixed   = `{"type":"fixed","name":"F","size":2,"logicalType":"decimal","precision":4,"scale":2}`
	date    = `{"type":"int","logicalType":"date"}`
	millis  = `{"type":"int","logicalType":"time-millis"}`
	micros  = `{"type":"long","logicalType":"time-micros"}`
	intMap  = `{"type":"map","values":"int"}`
	inner   = `{"type":"record","name":"I","fields":[{"name":"a","type":"int","default":0}]}`
)

type object = map[string]any

type holder[T any] struct {
	A T `avro:"a"`
}

// roundTrip writes a value in a struct and in a map, and reads it as a Read. It returns both results as text.
func roundTrip[Read, Written any](schema string, value Written) (results [2]string) {
	encode, decode, err := New(`{"type":"record","name":"R","fields":[{"name":"a","type":`+schema+`}]}`, func(func(string, string) bool) {})
	if err != nil {
		panic(err)
	}
	for at, record := range []any{holder[Written]{value}, object{"a": value}} {
		var read struct{ holder[Read] }
		if payload, err := encode(record); err != nil {
			results[at] = "write " + err.Error()
		} else if err := decode(payload, &read); err != nil {
			results[at] = "read " + err.Error()
		} else {
			results[at] = fmt.Sprint(read.A)
		}
	}
	return results
}

func expect(t *testing.T, results [2]string, prefix string) {
	t.Helper()
	if !strings.HasPrefix(results[0], prefix) || !strings.HasPrefix(results[1], prefix) {
		t.Errorf("expected %q, got %q", prefix, results)
	}
}

func TestATextThatIsAlsoASymbolNeedsItsBranch(t *testing.T) {
	const union = `[{"type":"enum","name":"E","symbols":["X"]},"string"]`
	expect(t, roundTrip[any, any](union, "X"), `write a: "X" fits string and E`)
	expect(t, roundTrip[any, any](union, "Y"), "map[string:Y]")
	expect(t, roundTrip[any](union, object{"string": "X"}), "map[string:X]")
	expect(t, roundTrip[any](union, object{"E": "X"}), "map[E:X]")
}

func TestAWriteThatWouldChangeAValueIsRefused(t *testing.T) {
	expect(t, roundTrip[any](`"int"`, 3000000000), "write a:")
	expect(t, roundTrip[any](`["null","int"]`, new(3000000000)), "write a:")
	expect(t, roundTrip[any](`["null",`+inner+`]`, object{"I": object{"a": 1 << 32}}), "write a: a:")
	expect(t, roundTrip[any](`{"type":"array","items":"int"}`, []int{1, 1 << 32}), "write a: 1:")
	expect(t, roundTrip[any](intMap, map[time.Time]int{{}: 1 << 32}), "write a: 0001")
	expect(t, roundTrip[any](decimal, big.NewRat(1239, 1000)), "write a:")
	expect(t, roundTrip[any](decimal, new(big.Rat).SetFloat64(19.99)), "write a:")
	expect(t, roundTrip[any](fixed, big.NewRat(-1239, 1000)), "write a:")
	expect(t, roundTrip[any](date, time.Date(1960, 1, 2, 12, 0, 0, 0, time.UTC)), "write a:")
	expect(t, roundTrip[any](date, time.Date(2020, 1, 2, 0, 0, 0, 0, time.FixedZone("", 3600))), "write a:")
	expect(t, roundTrip[any](millis, 1000*time.Hour), "write a:")
	expect(t, roundTrip[any](millis, time.Microsecond), "write a:")
	expect(t, roundTrip[any](micros, int64(5000)), "write a:")
	expect(t, roundTrip[any](`"string"`, "\xff"), "write a:")
	expect(t, roundTrip[any](intMap, object{"\xff": 1}), "write a:")
	expect(t, roundTrip[any](inner, object{"typo": 1}), "write a: typo:")
	expect(t, roundTrip[any](`"null"`, 1), "write a:")
	expect(t, roundTrip[any](`["null",`+intMap+`]`, object{}), "write a: an empty map")
	expect(t, roundTrip[any](`["null",`+inner+`]`, object{}), "write a: an empty map")
	expect(t, roundTrip[any](`"float"`, 1e300), "write")
}

func TestAReadThatWouldChangeAValueIsRefused(t *testing.T) {
	expect(t, roundTrip[int16](`"int"`, 70000), "read a:")
	expect(t, roundTrip[*uint8](`["null","int"]`, -1), "read a:")
	expect(t, roundTrip[uint32](`"long"`, 1<<32), "read a:")
	expect(t, roundTrip[map[string]int8](intMap, object{"x": 128}), "read a: x:")
	expect(t, roundTrip[any](micros, 1<<62), "read a:")
	expect(t, roundTrip[float32](`"double"`, 0.1), "read")
}

func TestValuesThatFitAreKept(t *testing.T) {
	expect(t, roundTrip[any, any](`["null","int","long"]`, 5000000000), "5000000000")
	expect(t, roundTrip[object, any](`["null","int","long"]`, 5), "map[int:5]")
	expect(t, roundTrip[any, any](`["null","int"]`, nil), "<nil>")
	expect(t, roundTrip[any](`["null",`+inner+`]`, &object{"a": 1}), "map[I:map[a:1]]")
	expect(t, roundTrip[any](`["null",`+intMap+`]`, object{"map": object{}}), "map[map:map[]]")
	expect(t, roundTrip[any](`["null",`+intMap+`]`, object(nil)), "<nil>")
	expect(t, roundTrip[struct{}](inner, object{}), "{}")
	expect(t, roundTrip[any](decimal, big.NewRat(-128, 100)), "-32/25")
	expect(t, roundTrip[any](fixed, big.NewRat(-3, 2)), "-3/2")
	expect(t, roundTrip[*big.Rat](`["null",`+decimal+`]`, big.NewRat(1999, 100)), "1999/100")
	expect(t, roundTrip[any](date, time.Date(1960, 1, 2, 0, 0, 0, 0, time.UTC)), "1960-01-02")
	expect(t, roundTrip[any](date, time.Date(2020, 1, 2, 12, 0, 0, 0, time.UTC)), "2020-01-02")
	expect(t, roundTrip[any](millis, time.Second), "1s")
}

// A refusal would stop every program that writes time.Now().
func TestATimestampHasThePrecisionOfItsSchema(t *testing.T) {
	expect(t, roundTrip[any](`{"type":"long","logicalType":"timestamp-millis"}`, time.Unix(0, 1999999)), "1970-01-01 00:00:00.001 ")
}

func TestADefaultDoesNotReplaceAMisspelledStructField(t *testing.T) {
	type untagged struct{ A int }
	type excluded struct {
		A int `avro:"-"`
	}
	type wider struct {
		A     int `avro:"a"`
		Extra int
	}
	expect(t, roundTrip[any](inner, untagged{7}), "write a: A: record I has no such field")
	expect(t, roundTrip[any](inner, excluded{7}), "map[a:0]")
	expect(t, roundTrip[any](inner, wider{7, 8}), "map[a:7]")
}
