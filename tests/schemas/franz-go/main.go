// franz-go's sr. `write` stores one record of each format in a file, and `read` checks those of all clients.
// Both use the schema's text as the registry returns it.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"path/filepath"
	"reflect"

	"github.com/bufbuild/protocompile"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

var (
	ctx    = context.Background()
	header sr.ConfluentHeader
	order  = map[string]any{"id": "ü"}
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// messages compiles a schema. It returns an empty message of the type with this index, and the expected one.
func messages(client *sr.Client, schema sr.Schema, index int) (empty, expected proto.Message) {
	texts := map[string]string{"order.proto": schema.Schema}
	for _, reference := range schema.References {
		texts[reference.Name] = must(client.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema.Schema
	}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolver)}
	descriptor := must(compiler.Compile(ctx, "order.proto"))[0].Messages().Get(index)
	expected = dynamicpb.NewMessage(descriptor)
	check(protojson.Unmarshal([]byte(`{"id": "ü", "total": {"cents": 5}, "counts": {"a": 1}}`), expected))
	return dynamicpb.NewMessage(descriptor), expected
}

func write(client *sr.Client) {
	register := func(subject, file string, format sr.SchemaType, references ...sr.SchemaReference) sr.SubjectSchema {
		text := must(os.ReadFile(filepath.Join(os.Getenv("SOURCES"), file)))
		return must(client.CreateSchema(ctx, subject, sr.Schema{Schema: string(text), Type: format, References: references}))
	}
	store := func(file string, id int, index []int, payload []byte) {
		check(os.WriteFile(file, append(must(header.AppendEncode(nil, id, index)), payload...), 0o600))
	}
	version := register("avro-value", "order.avsc", sr.TypeAvro)
	store("franz-go.avro", version.ID, nil, must(avro.MustParse(version.Schema.Schema).Encode(order)))
	version = register("json-value", "order.json", sr.TypeJSON)
	store("franz-go.json", version.ID, nil, must(json.Marshal(order)))
	version = register("money.proto", "money.proto", sr.TypeProtobuf)
	money := sr.SchemaReference{Name: "money.proto", Subject: version.Subject, Version: version.Version}
	version = register("protobuf-value", "order.proto", sr.TypeProtobuf, money)
	_, message := messages(client, version.Schema, 1)
	store("franz-go.protobuf", version.ID, []int{1}, must(proto.Marshal(message)))
}

func isExpected(client *sr.Client, record []byte) bool {
	id, payload, err := header.DecodeID(record)
	check(err)
	var value map[string]any
	switch schema := must(client.SchemaByID(ctx, id)); schema.Type {
	case sr.TypeAvro:
		must(avro.MustParse(schema.Schema).Decode(payload, &value))
	case sr.TypeJSON:
		check(json.Unmarshal(payload, &value))
	case sr.TypeProtobuf:
		index, payload, err := header.DecodeIndex(payload, 1)
		check(err)
		message, expected := messages(client, schema, index[0])
		check(proto.Unmarshal(payload, message))
		return proto.Equal(message, expected)
	}
	return reflect.DeepEqual(value, order)
}

func main() {
	options := []sr.ClientOpt{sr.URLs(os.Getenv("URL"))}
	if token := os.Getenv("TOKEN"); token != "" {
		options = append(options, sr.BearerToken(token))
	}
	client := must(sr.NewClient(options...))
	if os.Args[1] == "write" {
		write(client)
		return
	}
	for _, pattern := range []string{"*.avro", "*.json", "*.protobuf"} {
		for _, file := range must(filepath.Glob(pattern)) {
			if !isExpected(client, must(os.ReadFile(file))) {
				log.Fatalf("%s has another value", file)
			}
		}
	}
}
