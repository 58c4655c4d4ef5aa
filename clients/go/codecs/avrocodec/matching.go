package avrocodec

import (
	"fmt"
	"slices"

	"github.com/iskorotkov/avro/v2"
)

// promotions has the other types that can read each type.
var promotions = map[avro.Type][]avro.Type{
	avro.Int:    {avro.Long, avro.Float, avro.Double},
	avro.Long:   {avro.Float, avro.Double},
	avro.Float:  {avro.Double},
	avro.String: {avro.Bytes},
	avro.Bytes:  {avro.String},
}

// connectTimes has the names that Debezium and Kafka Connect can write in place of a logical type.
var connectTimes = map[string]avro.LogicalType{
	"io.debezium.time.Date":                   "date",
	"io.debezium.time.Time":                   "time-millis",
	"io.debezium.time.MicroTime":              "time-micros",
	"io.debezium.time.NanoTime":               "time-nanos",
	"io.debezium.time.Timestamp":              "local-timestamp-millis",
	"io.debezium.time.MicroTimestamp":         "local-timestamp-micros",
	"io.debezium.time.NanoTimestamp":          "local-timestamp-nanos",
	"org.apache.kafka.connect.data.Date":      "date",
	"org.apache.kafka.connect.data.Time":      "time-millis",
	"org.apache.kafka.connect.data.Timestamp": "timestamp-millis",
}

// matches tells whether a reader's type can read a writer's type, apart from their parts.
func matches(writer, reader avro.Schema) bool {
	if writer.Type() != reader.Type() {
		return slices.Contains(promotions[writer.Type()], reader.Type())
	}
	if fixed, ok := writer.(*avro.FixedSchema); ok && fixed.Size() != reader.(*avro.FixedSchema).Size() {
		return false
	}
	written, isNamed := writer.(avro.NamedSchema)
	if !isNamed {
		return true
	}
	read := reader.(avro.NamedSchema)
	return read.Name() == written.Name() || slices.Contains(read.Aliases(), written.FullName())
}

// branchFor returns the index of the branch that has the writer's own type, or else its name as an alias, or else of the
// first one that matches, or -1.
func branchFor(writer avro.Schema, union *avro.UnionSchema) int {
	first, aliased := -1, -1
	for index, branch := range union.Types() {
		if branch = dereference(branch); !matches(writer, branch) {
			continue
		}
		named, isNamed := branch.(avro.NamedSchema)
		if branch.Type() == writer.Type() && (!isNamed || named.FullName() == branchName(writer)) {
			return index
		}
		if isNamed && aliased < 0 && slices.Contains(named.Aliases(), branchName(writer)) {
			aliased = index
		}
		if first < 0 {
			first = index
		}
	}
	if aliased >= 0 {
		return aliased
	}
	return first
}

// checkNamesakes refuses a match by the short name if another branch of the writer's union has that name too.
func checkNamesakes(union *avro.UnionSchema, writer, reader avro.Schema) error {
	written, isNamed := writer.(avro.NamedSchema)
	if !isNamed {
		return nil
	}
	name, read := written.FullName(), reader.(avro.NamedSchema)
	if read.FullName() == name || slices.Contains(read.Aliases(), name) {
		return nil
	}
	for _, branch := range union.Types() {
		if other, ok := dereference(branch).(avro.NamedSchema); ok && other.Name() == written.Name() && other.FullName() != name {
			return fmt.Errorf("the writer's union has several types with the short name of %s; "+
				"give the reader a branch with that full name, or with it as an alias", name)
		}
	}
	return nil
}

// sourceOf returns the index of the writer's field that a reader's field stands for, or -1.
func sourceOf(field *avro.Field, writer *avro.RecordSchema) (source int, isClear bool) {
	source, isClear = -1, true
	for index, written := range writer.Fields() {
		hasName := written.Name() == field.Name()
		// A field that has not changed stands for itself, even if another field has the name of its alias.
		if hasName && slices.Equal(written.Aliases(), field.Aliases()) {
			return index, true
		}
		if hasName || slices.Contains(field.Aliases(), written.Name()) {
			source, isClear = index, source < 0
		}
	}
	return source, isClear
}

// checkMeaning refuses a reader's type that would take the same bytes for another number or time.
func checkMeaning(writer, reader avro.Schema) error {
	written, read := meaningOf(writer), meaningOf(reader)
	isKept := written == read
	switch {
	case written == avro.Decimal && read == avro.Decimal:
		from, to := decimalOf(writer), decimalOf(reader)
		isKept = from.Scale() == to.Scale() && from.Precision() <= to.Precision()
	case read == "":
		isKept = written != avro.Decimal
	case written == "":
		isKept = read == avro.UUID || read == avro.Duration
	}
	if isKept {
		return nil
	}
	return fmt.Errorf("%s cannot be read as %s; read it with the writer's type, and convert it yourself", describe(writer), describe(reader))
}

// meaningOf returns the logical type of a schema, or the one that its connect.name stands for.
func meaningOf(schema avro.Schema) avro.LogicalType {
	if primitive, ok := schema.(*avro.PrimitiveSchema); ok && primitive.Logical() == nil {
		name, _ := primitive.Prop("connect.name").(string)
		return connectTimes[name]
	}
	return logicalType(schema)
}

func describe(schema avro.Schema) string {
	switch logical := meaningOf(schema); logical {
	case "":
		return string(schema.Type())
	case avro.Decimal:
		return fmt.Sprintf("a decimal with precision %d and scale %d", decimalOf(schema).Precision(), decimalOf(schema).Scale())
	default:
		return string(logical)
	}
}

func decimalOf(schema avro.Schema) *avro.DecimalLogicalSchema {
	return schema.(avro.LogicalTypeSchema).Logical().(*avro.DecimalLogicalSchema)
}
