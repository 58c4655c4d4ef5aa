package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"math/big"
	"os"
	"testing"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

func TestAKeyHasTheBytesThatTheBrokerGivesIt(t *testing.T) {
	client := connect(t)
	compare := func(text string, key any, schema *thalweg.Schema) {
		subject := rand.Text() + "-key"
		bySubject := get(client.Encode(t.Context(), subject, key, schema))
		byMethod := get(client.EncodeKey(t.Context(), rand.Text(), key, schema))
		request := &pb.EncodeValuesRequest{Subject: subject, Json: [][]byte{[]byte(text)}}
		expected := get(pb.NewSchemaServiceClient(client.Conn()).EncodeValues(t.Context(), request)).Values[0]
		if !bytes.Equal(bySubject, expected) || !bytes.Equal(byMethod, expected) {
			t.Errorf("expected %q, got %q and %q", expected, bySubject, byMethod)
		}
	}
	decimal := `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
	compare("-1.28", big.NewRat(-128, 100), &thalweg.Schema{Format: "avro", Text: decimal})

	var cases []struct{ Format, Schema, Key string }
	check(json.Unmarshal(get(os.ReadFile("../equal-keys.json")), &cases))
	for _, one := range cases {
		schema := &thalweg.Schema{Format: one.Format, Text: one.Schema}
		switch one.Format {
		case "json":
			compare(one.Key, json.RawMessage(one.Key), schema)
		case "avro":
			var key any
			check(json.Unmarshal([]byte(one.Key), &key))
			compare(one.Key, key, schema)
		default:
			var file descriptorpb.FileDescriptorProto
			check(protojson.Unmarshal([]byte(one.Schema), &file))
			key := dynamicpb.NewMessage(get(protodesc.NewFile(&file, nil)).Messages().Get(0))
			check(protojson.Unmarshal([]byte(one.Key), key))
			compare(one.Key, key, nil)
		}
	}
}
