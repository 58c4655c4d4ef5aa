package avrocodec

import (
	"encoding"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/iskorotkov/avro/v2"
)

// fieldCache holds the result of fieldIndexes for each struct type.
var fieldCache sync.Map

// member returns the field of a struct or the entry of a map, or the zero Value.
func member(value reflect.Value, name string) (found reflect.Value) {
	switch value.Kind() {
	case reflect.Map:
		found = value.MapIndex(reflect.ValueOf(name).Convert(value.Type().Key()))
	case reflect.Struct:
		if index := fieldIndexes(value.Type())[name]; index != nil {
			found, _ = value.FieldByIndexErr(index)
		}
	}
	return found
}

// fieldIndexes names the fields of a struct as the Avro package does: the least deeply embedded one wins.
func fieldIndexes(root reflect.Type) map[string][]int {
	if cached, ok := fieldCache.Load(root); ok {
		return cached.(map[string][]int)
	}
	indexes, seen := map[string][]int{}, map[reflect.Type]bool{}
	for queue := []reflect.StructField{{Type: root}}; len(queue) > 0; queue = queue[1:] {
		outer := queue[0].Type
		if outer.Kind() == reflect.Pointer {
			outer = outer.Elem()
		}
		if outer.Kind() != reflect.Struct || seen[outer] {
			continue
		}
		seen[outer] = true
		for field := range outer.Fields() {
			field.Index = slices.Concat(queue[0].Index, field.Index)
			if field.Anonymous {
				queue = append(queue, field)
			} else if name := fieldName(field); field.IsExported() && indexes[name] == nil {
				indexes[name] = field.Index
			}
		}
	}
	fieldCache.Store(root, indexes)
	return indexes
}

func fieldName(field reflect.StructField) string {
	if tag, ok := field.Tag.Lookup("avro"); ok {
		name, _, _ := strings.Cut(tag, ",")
		return name
	}
	return field.Name
}

// withTextKeys returns a map with the keys that the payload has.
func withTextKeys(value reflect.Value) reflect.Value {
	if value.Kind() != reflect.Map || value.Type().Key().Kind() == reflect.String {
		return value
	}
	entries := map[string]any{}
	for key, item := range value.Seq2() {
		if marshaler, ok := reflect.TypeAssert[encoding.TextMarshaler](key); ok {
			if text, err := marshaler.MarshalText(); err == nil {
				entries[string(text)] = item.Interface()
			}
		}
	}
	return reflect.ValueOf(entries)
}

// branchName returns the key that chooses a branch in the map for a union.
func branchName(schema avro.Schema) string {
	schema = dereference(schema)
	if named, ok := schema.(avro.NamedSchema); ok {
		return named.FullName()
	}
	return strings.TrimSuffix(string(schema.Type())+"."+string(logicalType(schema)), ".")
}

func dereference(schema avro.Schema) avro.Schema {
	if ref, ok := schema.(*avro.RefSchema); ok {
		return ref.Schema()
	}
	return schema
}

func logicalType(schema avro.Schema) avro.LogicalType {
	if typed, ok := schema.(avro.LogicalTypeSchema); ok && typed.Logical() != nil {
		return typed.Logical().Type()
	}
	return ""
}

// indirect follows pointers and interfaces. It returns the zero Value for nil.
func indirect(value reflect.Value) reflect.Value {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	return value
}

// convert returns a value of the type T, or of a type that is defined as T.
func convert[T any](value reflect.Value) (result T, ok bool) {
	if !value.IsValid() || !value.CanConvert(reflect.TypeFor[T]()) {
		return result, false
	}
	return reflect.TypeAssert[T](value.Convert(reflect.TypeFor[T]()))
}
