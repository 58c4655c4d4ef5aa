// Package jsoncodec lets Thalweg's client check JSON values against their schema before it sends them. Set
// thalweg.ClientOptions.JSON to [New].
//
// It uses github.com/santhosh-tekuri/jsonschema, and never fetches a $ref.
package jsoncodec

import (
	"bytes"
	"encoding/json"
	"iter"
	"maps"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// The address of a schema without $id.
const root = "thalweg:///"

const formats = `date date-time duration email hostname ipv4 ipv6 iri iri-reference json-pointer period
	relative-json-pointer semver time uri uri-reference uri-template uuid`

// New is a thalweg.Codec.
func New(text string, references iter.Seq2[string, string]) (func(any) ([]byte, error), func([]byte, any) error, error) {
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft7)
	// pydantic writes 2020-12 without saying so. Draft 7 would misread its tuples.
	if strings.Contains(text, `"prefixItems"`) {
		compiler.DefaultDraft(jsonschema.Draft2020)
	}
	// The default loader reads files.
	compiler.UseLoader(jsonschema.SchemeURLLoader{})
	// As in the other libraries, a format is not checked.
	for name := range strings.FieldsSeq(formats) {
		compiler.RegisterFormat(&jsonschema.Format{Name: name, Validate: func(any) error { return nil }})
	}
	texts := maps.Collect(references)
	texts[root] = text
	for name, text := range texts {
		document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
		if err == nil {
			err = compiler.AddResource(name, document)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	schema, err := compiler.Compile(root)
	encode := func(value any) ([]byte, error) {
		payload, err := json.Marshal(value)
		if err == nil {
			value, err = jsonschema.UnmarshalJSON(bytes.NewReader(payload))
		}
		if err != nil {
			return nil, err
		}
		return payload, schema.Validate(value)
	}
	return encode, json.Unmarshal, err
}
