package avrocodec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"unicode/utf8"

	"github.com/iskorotkov/avro/v2"
)

// maxDepth keeps a record of a recursive schema from taking the whole stack.
const maxDepth = 1000

// resolution turns a payload of a writer's schema into one of a reader's schema, by the rules of Avro's specification.
//
// The Avro package has its own Resolve. It overflows the stack with a recursive schema, ignores a decimal's scale and
// the unit of a time, and rounds a long for a union that also has a float.
type resolution struct {
	input *avro.Reader
	depth int
	// items counts the items of all arrays and maps.
	items int
}

// value reads one value, and appends its new form to out.
func (r *resolution) value(out []byte, writer, reader avro.Schema) ([]byte, error) {
	if r.depth++; r.depth > maxDepth {
		return nil, fmt.Errorf("more than %d levels", maxDepth)
	}
	defer func() { r.depth-- }()
	writer, reader = dereference(writer), dereference(reader)
	writerUnion, isBranch := writer.(*avro.UnionSchema)
	if isBranch {
		index := r.input.ReadLong()
		if index < 0 || index >= int64(len(writerUnion.Types())) {
			return nil, errors.New("unknown branch of a union")
		}
		writer = dereference(writerUnion.Types()[index])
	}
	if union, ok := reader.(*avro.UnionSchema); ok {
		index := branchFor(writer, union)
		if index < 0 {
			return nil, fmt.Errorf("the reader's union lacks %s", branchName(writer))
		}
		out, reader = binary.AppendVarint(out, int64(index)), dereference(union.Types()[index])
	}
	if !matches(writer, reader) {
		return nil, fmt.Errorf("%s cannot be read as %s", branchName(writer), branchName(reader))
	}
	if isBranch {
		if err := checkNamesakes(writerUnion, writer, reader); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(r.input.Error, checkMeaning(writer, reader)); err != nil {
		return nil, err
	}
	switch writer := writer.(type) {
	case *avro.RecordSchema:
		return r.record(out, writer, reader.(*avro.RecordSchema))
	case *avro.EnumSchema:
		return r.symbol(out, writer, reader.(*avro.EnumSchema))
	case *avro.ArraySchema:
		return r.blocks(out, func(out []byte) ([]byte, error) {
			return r.value(out, writer.Items(), reader.(*avro.ArraySchema).Items())
		})
	case *avro.MapSchema:
		return r.entries(out, writer.Values(), reader.(*avro.MapSchema).Values())
	}
	return r.scalar(out, writer, reader.Type())
}

func (r *resolution) record(out []byte, writer, reader *avro.RecordSchema) ([]byte, error) {
	targets := make([]*avro.Field, len(writer.Fields()))
	sources := make([]int, len(reader.Fields()))
	for at, field := range reader.Fields() {
		source, isClear := sourceOf(field, writer)
		if !isClear || source >= 0 && targets[source] != nil {
			return nil, fmt.Errorf("the aliases of the field %s are ambiguous", field.Name())
		}
		if sources[at] = source; source >= 0 {
			targets[source] = field
		}
	}
	values := make([][]byte, len(targets))
	for at, field := range writer.Fields() {
		// A field that the reader lacks is read as it is, and dropped.
		target := field
		if targets[at] != nil {
			target = targets[at]
		}
		var err error
		if values[at], err = r.value(nil, field.Type(), target.Type()); err != nil {
			return nil, inField(target.Name(), err)
		}
	}
	for at, field := range reader.Fields() {
		var err error
		if sources[at] >= 0 {
			out = append(out, values[sources[at]]...)
		} else if out, err = appendDefault(out, field); err != nil {
			return nil, inField(field.Name(), err)
		}
	}
	return out, nil
}

func (r *resolution) symbol(out []byte, writer, reader *avro.EnumSchema) ([]byte, error) {
	symbol, ok := writer.Symbol(int(r.input.ReadInt()))
	if !ok {
		return nil, errors.New("unknown symbol of an enum")
	}
	index := slices.Index(reader.Symbols(), symbol)
	if index < 0 && reader.HasDefault() {
		index = slices.Index(reader.Symbols(), reader.Default())
	}
	if index < 0 {
		return nil, fmt.Errorf("the reader's enum lacks the symbol %s, and has no default", symbol)
	}
	return binary.AppendVarint(out, int64(index)), nil
}

// entries converts a map with values of these types. It writes one block, in the order of the keys.
func (r *resolution) entries(out []byte, writer, reader avro.Schema) ([]byte, error) {
	type span struct{ start, end int }
	spans := map[string]span{}
	converted, err := r.blocks(nil, func(out []byte) ([]byte, error) {
		start := len(out)
		key := r.input.ReadBytes()
		out, err := r.value(appendBytes(out, key), writer, reader)
		spans[string(key)] = span{start, len(out)}
		return out, err
	})
	if err != nil {
		return nil, err
	}
	if len(spans) > 0 {
		out = binary.AppendVarint(out, int64(len(spans)))
	}
	for _, key := range slices.Sorted(maps.Keys(spans)) {
		out = append(out, converted[spans[key].start:spans[key].end]...)
	}
	return append(out, 0), nil
}

// blocks converts the items of an array or a map.
func (r *resolution) blocks(out []byte, item func(out []byte) ([]byte, error)) ([]byte, error) {
	for {
		count, _ := r.input.ReadBlockHeader()
		if count <= 0 || r.input.Error != nil {
			return append(out, 0), r.input.Error
		}
		if count > maxItems-r.items {
			return nil, fmt.Errorf("more than %d items", maxItems)
		}
		r.items += count
		out = binary.AppendVarint(out, int64(count))
		for range count {
			var err error
			if out, err = item(out); err != nil {
				return nil, err
			}
			if len(out) > maxResolvedBytes {
				return nil, fmt.Errorf("more than %d bytes with the reader's defaults", maxResolvedBytes)
			}
		}
	}
}

func (r *resolution) scalar(out []byte, writer avro.Schema, reader avro.Type) ([]byte, error) {
	switch writer.Type() {
	case avro.Boolean:
		out = append(out, 0)
		r.input.Read(out[len(out)-1:])
	case avro.Int, avro.Long:
		return appendInteger(out, r.input.ReadLong(), reader)
	case avro.Float:
		out = appendFloat(out, float64(r.input.ReadFloat()), reader)
	case avro.Double:
		out = appendFloat(out, r.input.ReadDouble(), reader)
	case avro.String, avro.Bytes:
		content := r.input.ReadBytes()
		if writer.Type() == avro.Bytes && reader == avro.String && !utf8.Valid(content) {
			return nil, errors.New("the bytes are not valid UTF-8")
		}
		if isDecimalInBytes(writer) && len(content) > 1 && content[0] == 0xff && content[1] >= 0x80 {
			// The first byte only repeats the sign.
			content = content[1:]
		}
		out = appendBytes(out, content)
	case avro.Fixed:
		size := writer.(*avro.FixedSchema).Size()
		if size > maxBytes {
			return nil, fmt.Errorf("more than %d bytes", maxBytes)
		}
		out = append(out, make([]byte, size)...)
		r.input.Read(out[len(out)-size:])
	}
	return out, r.input.Error
}

func isDecimalInBytes(schema avro.Schema) bool {
	return schema.Type() == avro.Bytes && logicalType(schema) == avro.Decimal
}

func appendInteger(out []byte, number int64, reader avro.Type) ([]byte, error) {
	if reader == avro.Int || reader == avro.Long {
		return binary.AppendVarint(out, number), nil
	}
	rounded, accuracy := new(big.Float).SetInt64(number).Float64()
	if accuracy != big.Exact || reader == avro.Float && float64(float32(rounded)) != rounded {
		return nil, fmt.Errorf("a %s cannot hold %d", reader, number)
	}
	return appendFloat(out, rounded, reader), nil
}

func appendFloat(out []byte, number float64, reader avro.Type) []byte {
	if reader == avro.Float {
		return binary.LittleEndian.AppendUint32(out, math.Float32bits(float32(number)))
	}
	return binary.LittleEndian.AppendUint64(out, math.Float64bits(number))
}

func appendBytes(out, content []byte) []byte {
	return append(binary.AppendVarint(out, int64(len(content))), content...)
}
