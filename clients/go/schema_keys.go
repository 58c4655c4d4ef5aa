package thalweg

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/anypb"
)

// This file gives equal keys equal bytes. The broker and the other libraries write the same form, so it must not change.

// maxZeros is the most zeros that are written in place of an exponent.
const maxZeros = 20

// schemaToken matches a string, with a colon if it is a name, or a brace.
var schemaToken = regexp.MustCompile(`("(?:[^"\\]|\\.)*")\s*(:)?|[{}]`)

// keyOrder has the rank of each name that a JSON Schema lists in "properties".
type keyOrder map[string]int

// keyOrderOf ranks the outermost lists first, and then by the order of the text.
func keyOrderOf(schema string) keyOrder {
	type listed struct {
		depth int
		name  string
	}
	var names []listed
	// For each open object, whether it lists properties.
	var open []bool
	var name string
	for _, token := range schemaToken.FindAllStringSubmatch(schema, -1) {
		switch {
		case token[0] == "{":
			open = append(open, name == "properties")
		case len(open) == 0:
		case token[0] == "}":
			open = open[:len(open)-1]
		case token[2] != "":
			if json.Unmarshal([]byte(token[1]), &name) == nil && open[len(open)-1] {
				names = append(names, listed{len(open), name})
			}
		}
	}
	slices.SortStableFunc(names, func(one, other listed) int { return cmp.Compare(one.depth, other.depth) })
	order := keyOrder{}
	for rank, one := range slices.Backward(names) {
		order[one.name] = rank
	}
	return order
}

// rewriting wraps a JSON encoder, so that it writes the form of keys.
func (o keyOrder) rewriting(encode func(any) ([]byte, error)) func(any) ([]byte, error) {
	return func(value any) ([]byte, error) {
		payload, err := encode(value)
		if err != nil {
			return nil, err
		}
		if !jsontext.Value(payload).IsValid() {
			return nil, errors.New("the JSON of a key has a name twice, or text that is not valid UTF-8")
		}
		decoder := json.NewDecoder(bytes.NewReader(payload))
		decoder.UseNumber()
		var parsed any
		if err := decoder.Decode(&parsed); err != nil {
			return nil, err
		}
		var out bytes.Buffer
		err = o.write(jsontext.NewEncoder(&out), parsed)
		return bytes.TrimSpace(out.Bytes()), err
	}
}

func (o keyOrder) write(out *jsontext.Encoder, value any) error {
	switch value := value.(type) {
	case map[string]any:
		var members []any
		for _, name := range slices.SortedFunc(maps.Keys(value), o.compare) {
			members = append(members, name, value[name])
		}
		return o.writeParts(out, jsontext.BeginObject, members, jsontext.EndObject)
	case []any:
		return o.writeParts(out, jsontext.BeginArray, value, jsontext.EndArray)
	case json.Number:
		text, err := keyNumber(string(value))
		if err != nil {
			return err
		}
		return out.WriteValue(jsontext.Value(text))
	case string:
		return out.WriteToken(jsontext.String(value))
	case bool:
		return out.WriteToken(jsontext.Bool(value))
	}
	return out.WriteToken(jsontext.Null)
}

func (o keyOrder) writeParts(out *jsontext.Encoder, begin jsontext.Token, parts []any, end jsontext.Token) error {
	if err := out.WriteToken(begin); err != nil {
		return err
	}
	for _, part := range parts {
		if err := o.write(out, part); err != nil {
			return err
		}
	}
	return out.WriteToken(end)
}

// compare puts the names that the schema lacks last, in the order of their bytes.
func (o keyOrder) compare(one, other string) int {
	rank := func(name string) int {
		if rank, isListed := o[name]; isListed {
			return rank
		}
		return math.MaxInt
	}
	return cmp.Or(cmp.Compare(rank(one), rank(other)), cmp.Compare(one, other))
}

// keyNumber returns the text that all equal numbers of JSON have.
func keyNumber(text string) (string, error) {
	sign := ""
	if text[0] == '-' {
		sign, text = "-", text[1:]
	}
	mantissa, power, _ := strings.Cut(strings.ToLower(text), "e")
	shift, err := strconv.ParseInt(cmp.Or(power, "0"), 10, 32)
	if err != nil {
		return "", errors.New("the exponent of a number is too large")
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	significant := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(significant, "0")
	point := int(shift) + len(significant) - len(fraction)
	switch exponent := point - len(digits); {
	case digits == "":
		return "0", nil
	case exponent > maxZeros || point < -maxZeros:
		return sign + digits + "e" + strconv.Itoa(exponent), nil
	case exponent >= 0:
		return sign + digits + strings.Repeat("0", exponent), nil
	case point > 0:
		return sign + digits[:point] + "." + digits[point:], nil
	}
	return sign + "0." + strings.Repeat("0", -point) + digits, nil
}

// hasUnionOfNumbers tells whether Avro schemas have a union with several numeric branches. Each comes after those that it uses.
func hasUnionOfNumbers(schemas []string) (found bool) {
	// It also gets the short names of fixed decimals.
	numeric := map[string]bool{"int": true, "long": true, "float": true, "double": true}
	shortName := func(name string) string { return name[strings.LastIndex(name, ".")+1:] }
	// visit searches a type, and tells whether it is a number.
	var visit func(schema any) bool
	visit = func(schema any) bool {
		switch schema := schema.(type) {
		case string:
			return numeric[shortName(schema)]
		case []any:
			numbers := 0
			for _, branch := range schema {
				if visit(branch) {
					numbers++
				}
			}
			found = found || numbers > 1
		case map[string]any:
			fields, _ := schema["fields"].([]any)
			for _, part := range append(fields, schema["items"], schema["values"]) {
				visit(part)
			}
			isDecimal := schema["logicalType"] == "decimal"
			if name, ok := schema["name"].(string); ok && isDecimal && schema["type"] == "fixed" {
				numeric[shortName(name)] = true
			}
			return visit(schema["type"]) || isDecimal
		}
		return false
	}
	for _, text := range schemas {
		var schema any
		if json.Unmarshal([]byte(text), &schema) == nil {
			visit(schema)
		}
	}
	return found
}

// protobufKey encodes a message in the form of keys.
func protobufKey(message proto.Message) ([]byte, error) {
	payload, err := proto.MarshalOptions{Deterministic: true}.Marshal(message)
	if err != nil {
		return nil, err
	}
	return sortedFields(payload, message.ProtoReflect().Descriptor())
}

// sortedFields puts the fields of an encoded message in the order of their numbers. Go writes those of a oneof last.
func sortedFields(payload []byte, message protoreflect.MessageDescriptor) ([]byte, error) {
	if message.FullName() == "google.protobuf.Any" {
		return repacked(payload)
	}
	fields := map[protowire.Number][]byte{}
	for rest := payload; len(rest) > 0; {
		number, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			// Unknown fields can be any bytes.
			return payload, nil
		}
		field, err := sortedWithin(rest[:size], message.Fields().ByNumber(number))
		if err != nil {
			return nil, err
		}
		fields[number] = append(fields[number], field...)
		rest = rest[size:]
	}
	var sorted []byte
	for _, number := range slices.Sorted(maps.Keys(fields)) {
		sorted = append(sorted, fields[number]...)
	}
	return sorted, nil
}

// sortedWithin sorts the content of an encoded field, if that is a message or a group.
func sortedWithin(encoded []byte, field protoreflect.FieldDescriptor) ([]byte, error) {
	if field == nil || field.Message() == nil {
		return encoded, nil
	}
	number, wireType, size := protowire.ConsumeTag(encoded)
	tag := protowire.AppendTag(nil, number, wireType)
	switch wireType {
	case protowire.BytesType:
		content, _ := protowire.ConsumeBytes(encoded[size:])
		sorted, err := sortedFields(content, field.Message())
		return protowire.AppendBytes(tag, sorted), err
	case protowire.StartGroupType:
		content, _ := protowire.ConsumeGroup(number, encoded[size:])
		sorted, err := sortedFields(content, field.Message())
		return protowire.AppendGroup(tag, number, sorted), err
	}
	return encoded, nil
}

// repacked gives the content of an Any the form of a key. Any program can have packed it.
func repacked(payload []byte) ([]byte, error) {
	var packed anypb.Any
	if err := proto.Unmarshal(payload, &packed); err != nil || len(packed.Value) == 0 {
		return payload, err
	}
	content, err := packed.UnmarshalNew()
	if err != nil {
		return nil, fmt.Errorf("an Any in a key needs its type %q; import its generated code: %w", packed.TypeUrl, err)
	}
	if packed.Value, err = protobufKey(content); err != nil {
		return nil, err
	}
	return proto.Marshal(&packed)
}
