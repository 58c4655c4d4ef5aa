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

// branchFor returns the index of the branch that has the writer's own type, or else of the first one that matches, or -1.
func branchFor(writer avro.Schema, union *avro.UnionSchema) int {
	first := -1
	for index, branch := range union.Types() {
		if branch = dereference(branch); !matches(writer, branch) {
			continue
		}
		named, isNamed := branch.(avro.NamedSchema)
		if branch.Type() == writer.Type() && (!isNamed || named.FullName() == branchName(writer)) {
			return index
		}
		if first < 0 {
			first = index
		}
	}
	return first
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
	written, read := logicalType(writer), logicalType(reader)
	if written != read && (written != "" && read != "" || written == avro.Decimal || read == avro.Decimal) {
		return fmt.Errorf("%s cannot be read as %s", describe(writer), describe(reader))
	}
	if written == avro.Decimal {
		if from, to := decimalOf(writer), decimalOf(reader); from.Scale() != to.Scale() || from.Precision() > to.Precision() {
			return fmt.Errorf("%s cannot be read as %s", describe(writer), describe(reader))
		}
	}
	return nil
}

func describe(schema avro.Schema) string {
	switch logical := logicalType(schema); logical {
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
