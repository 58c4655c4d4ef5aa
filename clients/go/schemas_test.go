package thalweg

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestAWorkerReadsAMessageAndAKnownSchemaNeedsNoCall(t *testing.T) {
	client, topic := withTopic(t)
	sent, read := &pb.ProduceRequest{Topic: "ü"}, &pb.ProduceRequest{}
	_, err := client.Producer(topic, nil).SendValue(t.Context(), nil, sent, nil)
	must(t, err)
	ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
	defer stop()
	var record Record
	must(t, client.Worker(topic, []string{topic}, nil).Run(ctx, func(ctx context.Context, job *Job) error {
		defer stop()
		record = job.Record
		return client.Decode(ctx, &job.Record, read)
	}))
	if !proto.Equal(sent, read) {
		t.Fatal(read)
	}
	version, failure := client.schemaVersion(&pb.GetSchemaVersionRequest{Subject: topic + "-value"})
	must(t, failure.orNil())
	guid, _ := hex.DecodeString("01" + strings.ReplaceAll(version.Guid, "-", ""))
	payload, _ := proto.Marshal(sent)
	header := Header{"__key_schema_id", slices.Concat(guid, record.Value[5:len(record.Value)-len(payload)])}
	read.Reset()
	if must(t, client.DecodeKey(t.Context(), &Record{Key: payload, Headers: []Header{header}}, read)); !proto.Equal(sent, read) {
		t.Fatal(read)
	}

	must(t, client.Close())
	_, err = client.Encode(t.Context(), topic+"-value", sent, nil)
	must(t, errors.Join(err, client.Decode(t.Context(), &record, read)))
	expectCode(t, client.Decode(t.Context(), &record, &pb.ProduceResponse{}), "INVALID_RECORD")
	expectCode(t, client.Decode(t.Context(), &record, new(any)), "INVALID_REQUEST")
}

func TestNullsStayAndMistakesHaveCodes(t *testing.T) {
	client, ctx := connect(t), t.Context()
	if data, err := client.Encode(ctx, "none", (*pb.Record)(nil), nil); data != nil || err != nil {
		t.Fatal(data, err)
	}
	must(t, client.Decode(ctx, &Record{}, nil))
	for _, data := range []string{"", "text", "\x00\x00", "\x01short"} {
		err := client.Decode(ctx, &Record{Value: []byte(data)}, nil)
		if _, isPermanent := errors.AsType[permanent](err); !isPermanent {
			t.Fatal(err)
		}
	}
	expectCode(t, client.Decode(ctx, &Record{Value: []byte("\x00\xff\xff\xff\xff")}, nil), "UNKNOWN_SCHEMA")
	_, err := client.Encode(ctx, rand.Text(), 1, nil)
	expectCode(t, err, "UNKNOWN_SUBJECT")
	_, err = client.Encode(ctx, rand.Text(), 1, &Schema{Format: "avro", Text: `"int"`})
	expectCode(t, err, "UNSUPPORTED")
	client.avro = func(string, iter.Seq2[string, string]) (func(any) ([]byte, error), func([]byte, any) error, error) {
		return json.Marshal, nil, nil
	}
	numbers := &Schema{Format: "avro", Text: `["int","long"]`}
	_, err = client.Encode(ctx, rand.Text(), 1, numbers)
	must(t, err)
	_, err = client.EncodeKey(ctx, rand.Text(), 1, numbers)
	expectCode(t, err, "INVALID_SCHEMA")
}

func TestANewVersionOfAnySubjectMovesNoKey(t *testing.T) {
	client, subject := connect(t), rand.Text()
	first, second := &Schema{Format: "json", Text: `{"type":"integer"}`}, &Schema{Format: "json", Text: `{"type":"number"}`}
	_, err := client.EncodeKey(t.Context(), subject, 1, first)
	must(t, err)
	_, err = client.EncodeKey(t.Context(), subject, 1, second)
	expectCode(t, err, "INVALID_REQUEST")
	latest, failure := client.schemaVersion(&pb.GetSchemaVersionRequest{Subject: subject})
	if must(t, failure.orNil()); latest.Version != 1 {
		t.Fatal(latest)
	}
	// A value can add a version. A new client has no cached schema.
	_, err = client.Encode(t.Context(), subject, 1, second)
	must(t, err)
	_, err = connect(t).EncodeKey(t.Context(), subject, 1, first)
	must(t, err)
	for _, schema := range []*Schema{second, nil} {
		_, err = client.EncodeKey(t.Context(), subject, 1, schema)
		expectCode(t, err, "INVALID_REQUEST")
	}
}

func TestIndexesNameNestedMessages(t *testing.T) {
	var file descriptorpb.FileDescriptorProto
	text := `message_type {name: "A"} message_type {name: "B" nested_type {name: "E" options {map_entry: true}} nested_type {name: "C"}}`
	must(t, prototext.Unmarshal([]byte(text), &file))
	if found := messageIndexes(&file); fmt.Sprint(found["A"][0], found["B.C"]) != "[0] [[4 2 2] [4 2 0]]" {
		t.Fatal(found)
	}
}

func TestARecordThatItsTopicRefusesFailsAlone(t *testing.T) {
	client, topic, ctx := connect(t), rand.Text(), t.Context()
	must(t, client.CreateTopic(ctx, topic, &TopicOptions{Partitions: 1, Configs: map[string]string{"value.schema.validation": "full"}}))
	producer := client.Producer(topic, &ProducerOptions{Linger: time.Minute})
	var last Delivery
	for _, value := range []any{1, "text", 2} {
		var err error
		last, err = producer.SendValue(ctx, nil, value, &Schema{Format: "json", Text: `{"type":"integer"}`})
		must(t, err)
	}
	expectCode(t, producer.Flush(ctx), "INVALID_RECORD")
	if position, err := last.Wait(ctx); err != nil || position.Offset != 1 {
		t.Fatal(position, err)
	}
}

func TestAMessageNeedsNoIndexesAndKeepsUnknownFields(t *testing.T) {
	client, subject, ctx := connect(t), rand.Text(), t.Context()
	data, err := client.Encode(ctx, subject, wrapperspb.Double(1.5), nil)
	must(t, err)
	bare, read := &Record{Value: slices.Concat(data[:5], data[6:])}, &wrapperspb.DoubleValue{}
	must(t, client.Decode(ctx, bare, read))
	data = append(data, 0x48, 1)
	expectCode(t, client.Decode(ctx, &Record{Value: slices.Concat(data[:5], data[6:])}, read), "INVALID_RECORD")
	must(t, client.Decode(ctx, &Record{Value: data}, read))
	if again, err := client.Encode(ctx, subject, read, nil); err != nil || !slices.Equal(again, data) {
		t.Fatal(again, err)
	}
	expectCode(t, client.Decode(ctx, bare, &wrapperspb.FloatValue{}), "INVALID_RECORD")
}

func TestDoubtfulSchemasGiveWarnings(t *testing.T) {
	var log strings.Builder
	client := connect(t)
	client.log = slog.New(slog.NewTextHandler(&log, nil))
	client.json = func(string, iter.Seq2[string, string]) (func(any) ([]byte, error), func([]byte, any) error, error) {
		return nil, nil, errors.New("unsupported pattern")
	}
	_, err := client.Encode(t.Context(), rand.Text(), 1, &Schema{Format: "json", Text: `{"name": "x"}`})
	must(t, err)
	if text := log.String(); !strings.Contains(text, "the registry warns") || !strings.Contains(text, "unchecked") {
		t.Fatal(text)
	}
}

func TestJSONValuesAreExactOrRefused(t *testing.T) {
	type holder struct{ A any }
	client, subject, schema := connect(t), rand.Text(), &Schema{Format: "json", Text: `{"type":"object"}`}
	sent := map[string]holder{"x": {[]any{json.Number("-9007199254740993"), 1.0, float64(1<<53 - 1), json.Number("1152921504606846976"), json.Number("1152921504606847000"), `\ufffd\ud800`, nil}}}
	data, err := client.Encode(t.Context(), subject, sent, schema)
	must(t, err)
	read := map[string]holder{"of an earlier record": {}}
	if must(t, client.Decode(t.Context(), &Record{Value: data}, &read)); !reflect.DeepEqual(read, sent) {
		t.Fatalf("%#v", read)
	}
	for _, value := range []any{"\xff", map[string]int{"\xff": 1}} {
		if _, err := client.Encode(t.Context(), subject, holder{value}, schema); !strings.Contains(fmt.Sprint(err), "value.A") {
			t.Error(value, err)
		}
	}
	for _, value := range []any{math.NaN(), math.Inf(-1), make(chan int)} {
		_, err := client.Encode(t.Context(), subject, holder{value}, schema)
		expectCode(t, err, "INVALID_RECORD")
	}
	data, err = client.Encode(t.Context(), subject, holder{[]byte{7, 8}}, schema)
	must(t, err)
	var binary struct{ A []byte }
	if must(t, client.Decode(t.Context(), &Record{Value: data}, &binary)); string(binary.A) != "\x07\x08" {
		t.Error(binary)
	}
	for text, isValid := range map[string]bool{`"\ud83d\uDE00"`: true, `"\ud83d"`: false, "\"\xff\"": false, "9007199254740993 1": false} {
		if err := unmarshalJSON([]byte(text), new(any)); (err == nil) != isValid {
			t.Error(text, err)
		}
	}
}

func TestAnIndexThatTwoMessagesShareNeedsDataThatFits(t *testing.T) {
	indexes := map[string][][]byte{"A": {{4, 0, 2}, {4, 0, 0}}, "google.protobuf.BoolValue": {{4, 0, 4}, {4, 0, 2}}}
	must(t, readMessage([]byte{4, 0, 2, 8, 1}, indexes, &wrapperspb.BoolValue{}))
	if readMessage([]byte{4, 0, 2, 16, 1}, indexes, &wrapperspb.BoolValue{}) == nil {
		t.Fatal("another message was read")
	}
}
