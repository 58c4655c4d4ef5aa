// Package avrocodec lets Thalweg's client write and read Avro. Set thalweg.ClientOptions.Avro to [New], and for
// a reader's own schema AvroResolver to [Resolve].
//
// It uses github.com/iskorotkov/avro, which continues hamba/avro. Values are structs with `avro` tags, or maps.
// A value that its Avro type or its Go target cannot hold is refused. A timestamp is truncated to its schema's unit.
package avrocodec

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"reflect"
	"slices"

	"github.com/iskorotkov/avro/v2"
)

// The limits keep a wrong length in a record from taking all memory.
const (
	maxBytes = 64 << 20
	maxItems = 16 << 20
	// maxResolvedBytes limits an array or a map after a reader's defaults are added.
	maxResolvedBytes = 4 * maxBytes
)

// A larger float64 may have lost digits.
const maxSafeInteger = 1<<53 - 1

var (
	readAPI = avro.Config{MaxByteSliceSize: maxBytes, MaxSliceAllocSize: maxItems, MaxMapAllocSize: maxItems}.Freeze()
	// An array has one block without its size, as in other languages, so that a key has the same bytes in all.
	writeConfig = avro.Config{MaxByteSliceSize: -1, BlockLength: math.MaxInt32, DisableBlockSizeHeader: true}
)

// New is a thalweg.Codec.
func New(text string, references iter.Seq2[string, string]) (func(any) ([]byte, error), func([]byte, any) error, error) {
	schema, err := parse(text, references)
	if err != nil {
		return nil, nil, err
	}
	writeAPI := writeConfig.Freeze()
	for _, kind := range []avro.Type{avro.Union, avro.Int, avro.Long} {
		writeAPI.RegisterTypeConverters(avro.TypeConversionFuncs{AvroType: kind, EncoderTypeConversion: fitNumber})
	}
	needsRewrite := hasSeveralForms(schema, map[avro.Schema]bool{})
	encode := func(value any) ([]byte, error) {
		payload, err := writeAPI.Marshal(schema, value)
		if err == nil {
			err = comparison{reader: newReader(writeAPI, payload), isWrite: true}.compare(schema, reflect.ValueOf(value))
		}
		if err == nil && needsRewrite {
			// Equal keys must have equal bytes. The Avro package writes a map in random order, and pads some decimals.
			rewrite := resolution{input: newReader(writeAPI, payload)}
			payload, err = rewrite.value(nil, schema, schema)
		}
		if err == nil && isBare(schema) {
			_, size := binary.Varint(payload)
			payload = payload[size:]
		}
		return payload, err
	}
	decode := func(payload []byte, target any) error { return read(schema, withLength(schema, payload), target) }
	return encode, decode, nil
}

// Resolve is a thalweg.Resolver.
func Resolve(writerText string, writerReferences iter.Seq2[string, string], readerText string, readerReferences iter.Seq2[string, string]) (func([]byte, any) error, error) {
	writer, err := parse(writerText, writerReferences)
	if err != nil {
		return nil, err
	}
	reader, err := parse(readerText, readerReferences)
	if err != nil {
		return nil, err
	}
	return func(payload []byte, target any) error {
		conversion := resolution{input: newReader(readAPI, withLength(writer, payload))}
		resolved, err := conversion.value(nil, writer, reader)
		if err = cmp.Or(conversion.input.Error, err); err != nil {
			return err
		}
		return read(reader, resolved, target)
	}, nil
}

func parse(text string, references iter.Seq2[string, string]) (avro.Schema, error) {
	named := &avro.SchemaCache{}
	for _, used := range references {
		if _, err := avro.ParseWithCache(used, "", named); err != nil {
			return nil, err
		}
	}
	return avro.ParseWithCache(text, "", named)
}

// hasSeveralForms tells whether a type has a map, or a decimal in bytes. It skips the types that it has seen.
func hasSeveralForms(schema avro.Schema, seen map[avro.Schema]bool) bool {
	schema = dereference(schema)
	if seen[schema] {
		return false
	}
	seen[schema] = true
	switch schema := schema.(type) {
	case *avro.ArraySchema:
		return hasSeveralForms(schema.Items(), seen)
	case *avro.UnionSchema:
		return slices.ContainsFunc(schema.Types(), func(branch avro.Schema) bool { return hasSeveralForms(branch, seen) })
	case *avro.RecordSchema:
		return slices.ContainsFunc(schema.Fields(), func(field *avro.Field) bool { return hasSeveralForms(field.Type(), seen) })
	}
	return schema.Type() == avro.Map || isDecimalInBytes(schema)
}

// isBare tells whether the whole schema is `bytes`. Confluent's serializers then write no length.
func isBare(schema avro.Schema) bool {
	return schema.Type() == avro.Bytes
}

func withLength(schema avro.Schema, payload []byte) []byte {
	if isBare(schema) {
		return appendBytes(nil, payload)
	}
	return payload
}

func read(schema avro.Schema, payload []byte, target any) error {
	// Unmarshal would accept a payload that ends too early.
	reader := newReader(readAPI, payload)
	if reader.ReadVal(schema, target); reader.Error != nil {
		return reader.Error
	}
	return comparison{reader: reader.Reset(payload)}.compare(schema, reflect.ValueOf(target).Elem())
}

func newReader(api avro.API, payload []byte) *avro.Reader {
	return avro.NewReader(nil, 0, avro.WithReaderConfig(api)).Reset(payload)
}

// fitNumber lets an int or a long take a whole float64, which encoding/json gives for each number. In a union, it also
// gives an int the branch "long" if it is large, or if there is no "int".
func fitNumber(value any, schema avro.Schema) (any, error) {
	has := func(name string) bool {
		if union, ok := schema.(*avro.UnionSchema); ok {
			branch, _ := union.Types().Get(name)
			return branch != nil
		}
		return branchName(schema) == name
	}
	var number int64
	switch given := value.(type) {
	case int:
		number = int64(given)
	case float64:
		if given != math.Trunc(given) || math.Abs(given) > maxSafeInteger || has("double") {
			return value, nil
		}
		number = int64(given)
	default:
		return value, nil
	}
	switch {
	case has("int") && number == int64(int32(number)):
		return int(number), nil
	case has("long"):
		return number, nil
	}
	return value, nil
}
