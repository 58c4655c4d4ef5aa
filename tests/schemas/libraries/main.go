// Thalweg's library for Go. `write` stores one record of each format in a file, and `read` checks all.
//
// $SOURCES is the folder with order.avsc and order.json.
package main

import (
	"context"
	"log"
	"os"
	"path/filepath"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	"github.com/thalweg-dev/thalweg/clients/go/codecs/avrocodec"
	"github.com/thalweg-dev/thalweg/clients/go/codecs/jsoncodec"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	ID string `avro:"id" json:"id"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func get[T any](value T, err error) T {
	check(err)
	return value
}

func main() {
	ctx, options := context.Background(), &thalweg.ClientOptions{Avro: avrocodec.New, JSON: jsoncodec.New}
	if token := os.Getenv("TOKEN"); token != "" {
		options.Token = func(context.Context) (string, error) { return token, nil }
	}
	client := get(thalweg.NewClient(os.Getenv("BOOTSTRAP"), options))
	defer client.Close()
	var files descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(get(os.ReadFile("order.binpb")), &files))
	kind := get(get(protodesc.NewFiles(&files)).FindDescriptorByName("shop.Order")).(protoreflect.MessageDescriptor)
	message := dynamicpb.NewMessage(kind)
	check(protojson.Unmarshal([]byte(`{"id": "ü", "total": {"cents": 5}, "counts": {"a": 1}}`), message))

	for format, source := range map[string]string{"avro": "order.avsc", "json": "order.json", "protobuf": ""} {
		value, target, schema := any(message), any(dynamicpb.NewMessage(kind)), (*thalweg.Schema)(nil)
		if source != "" {
			text := get(os.ReadFile(filepath.Join(os.Getenv("SOURCES"), source)))
			value, schema = order{"ü"}, &thalweg.Schema{Format: format, Text: string(text)}
		}
		if os.Args[1] == "write" {
			check(os.WriteFile("thalweg-go."+format, get(client.Encode(ctx, format+"-value", value, schema)), 0o644))
			continue
		}
		for _, file := range get(filepath.Glob("*." + format)) {
			var plain order
			if schema != nil {
				target = &plain
			}
			check(client.Decode(ctx, &thalweg.Record{Value: get(os.ReadFile(file))}, target))
			if read, isMessage := target.(proto.Message); isMessage && !proto.Equal(read, message) || !isMessage && plain != value {
				log.Fatalf("%s has %v", file, target)
			}
		}
	}
}
