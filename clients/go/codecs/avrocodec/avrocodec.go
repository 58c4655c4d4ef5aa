// Package avrocodec lets Thalweg's client write and read Avro. Set thalweg.ClientOptions.Avro to [New].
//
// It uses github.com/iskorotkov/avro, which continues hamba/avro. Values are structs with `avro` tags, or maps.
package avrocodec

import (
	"encoding/binary"
	"iter"

	"github.com/iskorotkov/avro/v2"
)

// The limits keep a wrong length in a record from taking all memory.
var api = avro.Config{MaxByteSliceSize: 64 << 20, MaxSliceAllocSize: 16 << 20, MaxMapAllocSize: 16 << 20}.Freeze()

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
	encode := func(value any) ([]byte, error) {
		payload, err := api.Marshal(schema, value)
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
		reader := avro.NewReader(nil, 0, avro.WithReaderConfig(api)).Reset(payload)
		reader.ReadVal(schema, target)
		return reader.Error
	}
	return encode, decode, nil
}
