// The codecs of the Go library. They are tested here, because neither of the two modules requires the other.
// tools/check-conformance runs these tests with a server.
package main

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	"github.com/thalweg-dev/thalweg/clients/go/codecs/avrocodec"
	"github.com/thalweg-dev/thalweg/clients/go/codecs/jsoncodec"
)

func connect(t *testing.T) *thalweg.Client {
	if os.Getenv("THALWEG_BOOTSTRAP") == "" {
		t.Fatal("THALWEG_BOOTSTRAP must name a server for tests")
	}
	client := get(thalweg.NewClient("", &thalweg.ClientOptions{Avro: avrocodec.New, AvroResolver: avrocodec.Resolve, JSON: jsoncodec.New}))
	t.Cleanup(func() { check(client.Close()) })
	return client
}

func expectRefusal(t *testing.T, err error, word string) {
	t.Helper()
	if text := fmt.Sprint(err); !strings.HasPrefix(text, "INVALID_RECORD") || !strings.Contains(text, word) {
		t.Fatalf("expected INVALID_RECORD with %q, got %v", word, err)
	}
}

func TestValuesAreCheckedAndReadWithReferences(t *testing.T) {
	for format, texts := range map[string][3]string{
		"avro": {"Inner", `{"type":"record","name":"Inner","fields":[{"name":"id","type":"string"}]}`, `{"type":"array","items":"Inner"}`},
		"json": {"inner.json", `{"properties":{"id":{"type":"string"}}}`, `{"$id":"https://shop.invalid/a.json","items":{"$ref":"inner.json"}}`},
	} {
		client, inner, outer := connect(t), rand.Text(), rand.Text()
		get(client.Encode(t.Context(), inner, order{}, &thalweg.Schema{Format: format, Text: texts[1]}))
		schema := &thalweg.Schema{Format: format, Text: texts[2], References: []thalweg.SchemaReference{{Name: texts[0], Subject: inner}}}
		data := get(client.Encode(t.Context(), outer, []order{{"ü"}}, schema))
		var read []order
		if check(connect(t).Decode(t.Context(), &thalweg.Record{Value: data}, &read)); !reflect.DeepEqual(read, []order{{"ü"}}) {
			t.Fatal(format, read)
		}
		expectRefusal(t, client.Decode(t.Context(), &thalweg.Record{Value: data[:len(data)-1]}, &read), "")
		_, err := client.Encode(t.Context(), outer, []map[string]any{{"id": 5}}, nil)
		expectRefusal(t, err, "id")
	}
}

func TestAReaderHasReferencesAndNeedsAvro(t *testing.T) {
	client, ctx, used := connect(t), t.Context(), rand.Text()
	newer := `{"type":"record","name":"R","fields":[{"name":"id","type":"string","default":"ü"}]}`
	get(client.Encode(ctx, used, order{}, &thalweg.Schema{Format: "avro", Text: newer}))
	old := get(client.Encode(ctx, rand.Text(), struct{}{}, &thalweg.Schema{Format: "avro", Text: `{"type":"record","name":"R","fields":[]}`}))
	reader := &thalweg.Schema{Format: "avro", Text: `["null","R"]`, References: []thalweg.SchemaReference{{Name: "R", Subject: used}}}
	var read *order
	if check(client.DecodeKeyAs(ctx, &thalweg.Record{Key: old}, reader, &read)); read.ID != "ü" {
		t.Fatal(read)
	}
	other := get(client.Encode(ctx, rand.Text(), 1, &thalweg.Schema{Format: "json", Text: `{"type":"integer"}`}))
	expectRefusal(t, client.DecodeAs(ctx, &thalweg.Record{Value: other}, reader, &read), "not Avro")
}

func TestAvroBytesHaveNoLength(t *testing.T) {
	client := connect(t)
	data := get(client.Encode(t.Context(), rand.Text(), []byte("abc"), &thalweg.Schema{Format: "avro", Text: `"bytes"`}))
	var read []byte
	if check(client.Decode(t.Context(), &thalweg.Record{Value: data}, &read)); string(data[5:]) != "abc" || string(read) != "abc" {
		t.Fatal(data, read)
	}
}

func TestARefIsNotReadFromAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "any.json")
	check(os.WriteFile(file, []byte("{}"), 0o644))
	if _, _, err := jsoncodec.New(`{"$ref":"file://`+file+`"}`, func(func(string, string) bool) {}); err == nil {
		t.Fatal("the file was read")
	}
}
