// Package avrocodec lets Thalweg's client write and read Avro. Set thalweg.ClientOptions.Avro to [New].
//
// It uses github.com/iskorotkov/avro, which continues hamba/avro. Values are structs with `avro` tags, or maps.
// A value that its Avro type or its Go target cannot hold is refused. A timestamp is truncated to its schema's unit.
package avrocodec

import (
	"encoding/binary"
	"iter"
	"reflect"

	"github.com/iskorotkov/avro/v2"
)

// The limits keep a wrong length in a record from taking all memory.
const (
	maxBytes = 64 << 20
	maxItems = 16 << 20
)

var (
	readAPI     = avro.Config{MaxByteSliceSize: maxBytes, MaxSliceAllocSize: maxItems, MaxMapAllocSize: maxItems}.Freeze()
	writeConfig = avro.Config{MaxByteSliceSize: -1}
)

// New is a thalweg.Codec.
func New(text string, references iter.Seq2[string, string]) (func(any) ([]byte, error), func([]byte, any) error, error) {
	named := &avro.SchemaCache{}
	for _, used := range references {
		if _, err := avro.ParseWithCache(used, "", named); err != nil {
			return nil, nil, err
		}
	}
	schema, err := avro.ParseWithCache(text, "", named)
	if err != nil {
		return nil, nil, err
	}
	// Confluent's serializers write no length if the whole schema is `bytes`.
	isBare := schema.Type() == avro.Bytes
	writeAPI := writeConfig.Freeze()
	writeAPI.RegisterTypeConverters(avro.TypeConversionFuncs{AvroType: avro.Union, EncoderTypeConversion: widenInt})
	encode := func(value any) ([]byte, error) {
		payload, err := writeAPI.Marshal(schema, value)
		if err == nil {
			err = comparison{reader: newReader(writeAPI, payload), isWrite: true}.compare(schema, reflect.ValueOf(value))
		}
		if err == nil && isBare {
			_, size := binary.Varint(payload)
			payload = payload[size:]
		}
		return payload, err
	}
	decode := func(payload []byte, target any) error {
		if isBare {
			payload = append(binary.AppendVarint(nil, int64(len(payload))), payload...)
		}
		// Unmarshal would accept a payload that ends too early.
		reader := newReader(readAPI, payload)
		if reader.ReadVal(schema, target); reader.Error != nil {
			return reader.Error
		}
		return comparison{reader: reader.Reset(payload)}.compare(schema, reflect.ValueOf(target).Elem())
	}
	return encode, decode, nil
}

func newReader(api avro.API, payload []byte) *avro.Reader {
	return avro.NewReader(nil, 0, avro.WithReaderConfig(api)).Reset(payload)
}

// widenInt makes a large int take the branch "long" of a union.
func widenInt(value any, union avro.Schema) (any, error) {
	if number, ok := value.(int); ok && number != int(int32(number)) {
		if long, _ := union.(*avro.UnionSchema).Types().Get("long"); long != nil {
			return int64(number), nil
		}
	}
	return value, nil
}
