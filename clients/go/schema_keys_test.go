package thalweg

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

func TestAGroupAndAnAnyGetTheFormOfAKey(t *testing.T) {
	// The payloads are in hex.
	var packed struct {
		File                json.RawMessage
		Given, Key, Unknown string
	}
	text, err := os.ReadFile("../../tests/schemas/packed-key.json")
	must(t, err)
	must(t, json.Unmarshal(text, &packed))
	var described descriptorpb.FileDescriptorProto
	must(t, protojson.Unmarshal(packed.File, &described))
	file, err := protodesc.NewFile(&described, protoregistry.GlobalFiles)
	must(t, err)
	kind := dynamicpb.NewMessageType(file.Messages().Get(0))
	if _, err := protoregistry.GlobalTypes.FindMessageByName("P"); err != nil {
		must(t, protoregistry.GlobalTypes.RegisterMessage(kind))
	}
	keyOf := func(text string) (string, error) {
		payload, err := hex.DecodeString(text)
		must(t, err)
		message := kind.New().Interface()
		must(t, proto.Unmarshal(payload, message))
		key, err := protobufKey(message)
		return hex.EncodeToString(key), err
	}
	for _, payload := range []string{packed.Given, packed.Key} {
		if key, err := keyOf(payload); key != packed.Key {
			t.Error(key, err)
		}
	}
	if _, err := keyOf(packed.Unknown); !errors.Is(err, protoregistry.NotFound) {
		t.Error(err)
	}
}

func TestAUnionOfNumbersIsFoundAtAnyDepth(t *testing.T) {
	price := `{"type":"fixed","name":"Price","namespace":"shop","size":4,"logicalType":"decimal","precision":4}`
	for schema, expected := range map[string]bool{
		`["long",{"type":"int"}]`:  true,
		`["long","shop.Price"]`:    true,
		`["null","long","string"]`: false,
		`{"type":"map","values":["double",{"type":"bytes","logicalType":"decimal","precision":4}]}`:               true,
		`{"type":"record","name":"R","fields":[{"name":"a","type":{"type":"array","items":["float","double"]}}]}`: true,
		`{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"long"}]}`:            false,
	} {
		if hasUnionOfNumbers([]string{price, schema}) != expected {
			t.Error(schema)
		}
	}
}
