package avrocodec

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"unicode/utf8"

	"github.com/iskorotkov/avro/v2"
)

// comparison reads a payload beside the Go value that was written to it or read from it, and fails where they differ.
// The Avro package converts numbers unchecked, and its type converters do not see the typed fields of structs.
//
// The zero reflect.Value stands for a part that the Go value does not have.
type comparison struct {
	reader  *avro.Reader
	isWrite bool
}

func (c comparison) compare(schema avro.Schema, value reflect.Value) error {
	switch schema := schema.(type) {
	case *avro.RefSchema:
		return c.compare(schema.Schema(), value)
	case *avro.UnionSchema:
		return c.union(schema, value)
	case *avro.RecordSchema:
		return c.record(schema, indirect(value))
	case *avro.ArraySchema:
		return c.array(schema, indirect(value))
	case *avro.MapSchema:
		return c.entries(schema, withTextKeys(indirect(value)))
	}
	return c.scalar(schema, indirect(value))
}

func (c comparison) union(schema *avro.UnionSchema, value reflect.Value) error {
	index := c.reader.ReadLong()
	if index < 0 || index >= int64(len(schema.Types())) {
		return errors.New("unknown branch of a union")
	}
	branch := schema.Types()[index]
	if !value.IsValid() {
		return c.compare(branch, value)
	}
	if converter, ok := reflect.TypeAssert[avro.UnionConverter](value); ok {
		var inner any
		if c.isWrite && indirect(value).IsValid() {
			// The writer has made the same call without an error.
			inner, _ = converter.ToAny()
		}
		return c.compare(branch, reflect.ValueOf(inner))
	}
	if value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	if text := indirect(value); c.isWrite && text.Kind() == reflect.String && branch.Type() == avro.String {
		if err := refuseSymbol(schema, text.String()); err != nil {
			return err
		}
	}
	if value.Kind() == reflect.Map {
		if c.isWrite && branch.Type() == avro.Null && !value.IsNil() && value.Len() == 0 {
			return errors.New(`an empty map names no branch of its union; use nil for null, or name one, as in {"map": value}`)
		}
		value = member(value, branchName(branch))
	}
	return c.compare(branch, value)
}

// refuseSymbol checks a text that names no branch. The Avro package writes it as a string, even if an enum has it.
func refuseSymbol(union *avro.UnionSchema, text string) error {
	for _, branch := range union.Types() {
		if enum, ok := dereference(branch).(*avro.EnumSchema); ok && slices.Contains(enum.Symbols(), text) {
			return fmt.Errorf(`%q fits string and %s; name one, as in {"string": value}`, text, enum.FullName())
		}
	}
	return nil
}

func (c comparison) record(schema *avro.RecordSchema, value reflect.Value) error {
	found := 0
	for _, field := range schema.Fields() {
		item := member(value, field.Name())
		for _, alias := range field.Aliases() {
			if !item.IsValid() && !c.isWrite {
				item = member(value, alias)
			}
		}
		if item.IsValid() {
			found++
		} else if c.isWrite && value.IsValid() && mayBeRounded(field.Default()) {
			return inField(field.Name(), errRoundedDefault)
		}
		if err := c.compare(field.Type(), item); err != nil {
			return inField(field.Name(), err)
		}
	}
	if c.isWrite && value.Kind() == reflect.Map && value.Len() > found {
		return refuseUnknownKeys(schema, value)
	}
	if c.isWrite && value.Kind() == reflect.Struct && found < len(schema.Fields()) {
		return refuseUnknownFields(schema, value)
	}
	return nil
}

// refuseUnknownFields checks a struct that lacks a field of the schema. Its name may be misspelled, and the
// default would then replace its value.
func refuseUnknownFields(schema *avro.RecordSchema, value reflect.Value) error {
	for name := range fieldIndexes(value.Type()) {
		if name != "-" && !hasField(schema, name) {
			return fmt.Errorf(`%s: record %s has no such field; correct its tag, or use avro:"-"`, name, schema.FullName())
		}
	}
	return nil
}

func hasField(schema *avro.RecordSchema, name string) bool {
	return slices.ContainsFunc(schema.Fields(), func(field *avro.Field) bool { return field.Name() == name })
}

func refuseUnknownKeys(schema *avro.RecordSchema, value reflect.Value) error {
	for key := range value.Seq() {
		if !hasField(schema, key.String()) {
			return fmt.Errorf("%s: record %s has no such field", key, schema.FullName())
		}
	}
	return nil
}

func (c comparison) array(schema *avro.ArraySchema, value reflect.Value) error {
	return c.eachItem(func(index int) error {
		var item reflect.Value
		if value.Kind() == reflect.Slice && index < value.Len() {
			item = value.Index(index)
		}
		return inField(index, c.compare(schema.Items(), item))
	})
}

func (c comparison) entries(schema *avro.MapSchema, value reflect.Value) error {
	return c.eachItem(func(int) error {
		key := c.reader.ReadString()
		if c.isWrite && !utf8.ValidString(key) {
			return fmt.Errorf("the key %q is not valid UTF-8", key)
		}
		return inField(key, c.compare(schema.Values(), member(value, key)))
	})
}

// eachItem reads the blocks of an array or a map.
func (c comparison) eachItem(read func(index int) error) error {
	for index := 0; ; {
		count, _ := c.reader.ReadBlockHeader()
		if count <= 0 || c.reader.Error != nil {
			return c.reader.Error
		}
		if !c.isWrite && count > maxItems-index {
			return fmt.Errorf("more than %d items", maxItems)
		}
		for end := index + count; index < end && c.reader.Error == nil; index++ {
			if err := read(index); err != nil {
				return err
			}
		}
	}
}

func inField[Name int | string](name Name, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%v: %w", name, err)
}
