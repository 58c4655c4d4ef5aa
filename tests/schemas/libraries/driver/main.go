// The driver of the conformance suite for the job `avro`. The library's own driver cannot use the codecs' module.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"math/big"
	"os"
	"strconv"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	"github.com/thalweg-dev/thalweg/clients/go/codecs/avrocodec"
)

type line struct{ Name, Schema, From, Kind, Text string }

// old is the record that all lines with From decode.
var old *thalweg.Record

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func get[T any](value T, err error) T {
	check(err)
	return value
}

func valueOf(given line) any {
	switch given.Kind {
	case "decimal":
		number, _ := new(big.Rat).SetString(given.Text)
		return number
	case "instant":
		return get(time.Parse(time.RFC3339, given.Text))
	case "date":
		return get(time.Parse(time.DateOnly, given.Text))
	case "float":
		return get(strconv.ParseFloat(given.Text, 64))
	}
	return []byte(given.Text)
}

func encode(ctx context.Context, client *thalweg.Client, subject string, given line) ([]byte, error) {
	schema := &thalweg.Schema{Format: "avro", Text: given.Schema}
	if given.From == "" {
		return client.Encode(ctx, subject, map[string]any{"a": valueOf(given)}, schema)
	}
	if old == nil {
		for record, err := range client.Read(ctx, given.From, &thalweg.ReadOptions{UntilEnd: true}) {
			old = get(record, err)
		}
	}
	var value any
	if err := client.DecodeAs(ctx, old, schema, &value); err != nil {
		return nil, err
	}
	return get(client.Encode(ctx, subject, value, schema)), nil
}

func main() {
	var job struct{ Addresses, Topic string }
	check(json.Unmarshal([]byte(os.Args[1]), &job))
	client := get(thalweg.NewClient(job.Addresses, &thalweg.ClientOptions{Avro: avrocodec.New, AvroResolver: avrocodec.Resolve}))
	ctx, producer := context.Background(), client.Producer(job.Topic, nil)
	for number, input := 0, json.NewDecoder(os.Stdin); input.More(); number++ {
		var given line
		check(input.Decode(&given))
		data, err := encode(ctx, client, fmt.Sprint(job.Topic, "-", number), given)
		if failure, ok := errors.AsType[*thalweg.Error](err); ok {
			event := map[string]any{"event": "failed", "name": given.Name, "code": failure.Code, "message": failure.Message}
			check(json.NewEncoder(os.Stdout).Encode(event))
		} else {
			get(producer.Send(ctx, thalweg.Message{Key: []byte(given.Name), Value: get(data, err)}))
		}
	}
	check(client.Close())
}
