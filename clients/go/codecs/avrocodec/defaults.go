package avrocodec

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/iskorotkov/avro/v2"
)

var errRoundedDefault = errors.New("the Avro package rounds a default above 2^53, so the field needs a value")

// appendDefault appends the payload of a field's default.
func appendDefault(out []byte, field *avro.Field) ([]byte, error) {
	if !field.HasDefault() {
		return nil, errors.New("the writer lacks this field, and the reader has no default for it")
	}
	if mayBeRounded(field.Default()) {
		return nil, errRoundedDefault
	}
	return appendDefaultValue(out, field.Type(), field.Default())
}

// appendDefaultValue takes a value that the Avro package has checked. It belongs to the first branch of each union.
func appendDefaultValue(out []byte, schema avro.Schema, value any) (_ []byte, err error) {
	add := func(schema avro.Schema, value any) {
		if err == nil {
			out, err = appendDefaultValue(out, schema, value)
		}
	}
	switch schema := dereference(schema).(type) {
	case *avro.NullSchema:
	case *avro.UnionSchema:
		out = append(out, 0)
		add(schema.Types()[0], value)
	case *avro.RecordSchema:
		for _, field := range schema.Fields() {
			add(field.Type(), value.(map[string]any)[field.Name()])
		}
	case *avro.ArraySchema:
		for _, item := range value.([]any) {
			out = binary.AppendVarint(out, 1)
			add(schema.Items(), item)
		}
		out = append(out, 0)
	case *avro.MapSchema:
		for key, item := range value.(map[string]any) {
			out = appendBytes(binary.AppendVarint(out, 1), []byte(key))
			add(schema.Values(), item)
		}
		out = append(out, 0)
	default:
		// The Avro package would take an int64 for a time of day as nanoseconds.
		if number, ok := value.(int64); ok {
			return binary.AppendVarint(out, number), nil
		}
		var payload []byte
		payload, err = readAPI.Marshal(schema, value)
		out = append(out, payload...)
	}
	return out, err
}

// mayBeRounded tells whether a default has a large long. The Avro package parses it as a float64.
func mayBeRounded(value any) bool {
	switch value := value.(type) {
	case int64:
		return value > maxSafeInteger || value < -maxSafeInteger
	case []any:
		return slices.ContainsFunc(value, mayBeRounded)
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(value)), mayBeRounded)
	}
	return false
}
