package thalweg

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A float64 holds every whole number with this many digits.
const safeDigits = 15

// jsonEscape matches a surrogate pair, a lone surrogate (the group), or the start of another escape.
var jsonEscape = regexp.MustCompile(`\\(?i:ud[89ab]..\\ud[c-f]..|(ud[89a-f]..)|.)`)

// refusingInvalidText wraps a JSON encoder, because encoding/json replaces invalid UTF-8.
func refusingInvalidText(encode func(any) ([]byte, error)) func(any) ([]byte, error) {
	return func(value any) ([]byte, error) {
		payload, err := encode(value)
		if err != nil || !hasReplacementCharacter(payload) {
			return payload, err
		}
		walkJSON(value, false, func(part reflect.Value, path string) {
			if part.Kind() == reflect.String && !utf8.ValidString(part.String()) {
				err = fmt.Errorf("%q is not valid UTF-8", path)
			}
		})
		return payload, err
	}
}

// hasReplacementCharacter finds U+FFFD in both forms that JSON allows. Encoders differ in which one they write.
func hasReplacementCharacter(payload []byte) bool {
	return bytes.Contains(payload, []byte("\ufffd")) || bytes.Contains(payload, []byte(`\ufffd`))
}

// unmarshalJSON is like json.Unmarshal. In an `any`, an integer of 2^53 or more is a json.Number.
func unmarshalJSON(payload []byte, target any) error {
	if err := checkJSONText(payload); err != nil {
		return err
	}
	if !mayHaveUnsafeInteger(payload) || !json.Valid(payload) {
		return json.Unmarshal(payload, target)
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	err := decoder.Decode(target)
	walkJSON(target, true, restoreFloat)
	return err
}

// checkJSONText refuses the text that json.Unmarshal would replace.
func checkJSONText(payload []byte) error {
	if !utf8.Valid(payload) {
		return errors.New("the JSON is not valid UTF-8")
	}
	for _, match := range jsonEscape.FindAllSubmatchIndex(payload, -1) {
		if match[2] >= 0 {
			return fmt.Errorf("the JSON has a lone surrogate at byte %d", match[0])
		}
	}
	return nil
}

// mayHaveUnsafeInteger is a quick test that also finds digits in strings.
func mayHaveUnsafeInteger(payload []byte) bool {
	for digits := range bytes.FieldsFuncSeq(payload, func(r rune) bool { return (r < '0' || r > '9') && r != '.' }) {
		if isUnsafeInteger(string(digits)) {
			return true
		}
	}
	return false
}

// isUnsafeInteger reports whether a JSON number is an integer so large that its float64 also stands for others.
func isUnsafeInteger(text string) bool {
	if len(text) <= safeDigits || strings.ContainsAny(text, ".eE") {
		return false
	}
	number, _ := strconv.ParseFloat(text, 64)
	return math.Abs(number) >= 1<<53
}

// restoreFloat turns a json.Number in an `any` into a float64, if that can hold the number.
func restoreFloat(part reflect.Value, _ string) {
	if part.Kind() != reflect.Interface || part.NumMethod() > 0 || !part.CanSet() {
		return
	}
	if text, ok := part.Interface().(json.Number); ok && !isUnsafeInteger(string(text)) {
		if number, err := text.Float64(); err == nil {
			part.Set(reflect.ValueOf(number))
		}
	}
}

// jsonWalk visits the parts of a value that encoding/json uses.
type jsonWalk struct {
	visit func(part reflect.Value, path string)
	// mutates is set if visit changes parts. Otherwise the walk writes to no map.
	mutates bool
	seen    map[any]bool
}

func walkJSON(value any, mutates bool, visit func(part reflect.Value, path string)) {
	jsonWalk{visit, mutates, map[any]bool{}}.walk(reflect.ValueOf(value), "value")
}

func (w jsonWalk) walk(value reflect.Value, path string) {
	if value.Kind() == reflect.Pointer && value.CanInterface() {
		if w.seen[value.Interface()] {
			return
		}
		w.seen[value.Interface()] = true
	}
	w.visit(value, path)
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		w.walk(value.Elem(), path)
	case reflect.Slice, reflect.Array:
		for index := range value.Len() {
			w.walk(value.Index(index), path+"."+strconv.Itoa(index))
		}
	case reflect.Struct:
		for field, item := range value.Fields() {
			if (field.IsExported() || embedsStruct(field)) && field.Tag.Get("json") != "-" {
				w.walk(item, path+"."+field.Name)
			}
		}
	case reflect.Map:
		w.walkMap(value, path)
	}
}

func (w jsonWalk) walkMap(value reflect.Value, path string) {
	settable := reflect.New(value.Type().Elem()).Elem()
	for key, item := range value.Seq2() {
		path := fmt.Sprintf("%s.%v", path, key)
		w.visit(key, path)
		settable.Set(item)
		w.walk(settable, path)
		if w.mutates {
			value.SetMapIndex(key, settable)
		}
	}
}

func embedsStruct(field reflect.StructField) bool {
	inner := field.Type
	if inner.Kind() == reflect.Pointer {
		inner = inner.Elem()
	}
	return field.Anonymous && inner.Kind() == reflect.Struct
}
