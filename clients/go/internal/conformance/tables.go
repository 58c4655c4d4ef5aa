package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

var tableJob struct {
	TopicID  string `json:"topic_id"`
	Offsets  map[int32]int64
	MaxBytes int `json:"max_bytes"`
}

type tableCommand struct {
	Command   string
	Key       []byte
	Partition int32
	Offset    int64
}

func valueOf(record *thalweg.Record) []byte {
	if record == nil {
		return nil
	}
	return record.Value
}

func resume(ctx context.Context) error {
	if err := json.Unmarshal([]byte(os.Args[1]), &tableJob); err != nil {
		return err
	}
	bookmark := &thalweg.Bookmark{TopicID: tableJob.TopicID, Offsets: tableJob.Offsets}
	for record, err := range client.Read(ctx, job.Topic, &thalweg.ReadOptions{Bookmark: bookmark}) {
		if err != nil {
			return err
		}
		emitRecord(ctx, "record", record)
	}
	return nil
}

func onChange(change thalweg.Change) error {
	if string(valueOf(change.Record)) == "fail" {
		return errOnPurpose
	}
	emit("change", fields{"key": change.Key, "value": valueOf(change.Record), "previous": valueOf(change.Previous)})
	return nil
}

func table(ctx context.Context) error {
	if err := json.Unmarshal([]byte(os.Args[1]), &tableJob); err != nil {
		return err
	}
	opened, err := client.Table(ctx, job.Topic, &thalweg.TableOptions{OnChange: onChange, MaxBytes: tableJob.MaxBytes})
	if err != nil {
		return err
	}
	defer opened.Close()
	for input := json.NewDecoder(os.Stdin); ; {
		var given tableCommand
		if err := input.Decode(&given); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		answer, err := runOnTable(ctx, opened, given)
		if err != nil {
			answer = describe(err)
		}
		emit("answer", answer)
	}
}

func runOnTable(ctx context.Context, opened *thalweg.Table, given tableCommand) (answer fields, err error) {
	switch given.Command {
	case "get":
		record, err := opened.Get(given.Key)
		return fields{"value": valueOf(record)}, err
	case "catch_up":
		err = opened.CatchUp(ctx)
	case "wait_for":
		err = opened.WaitFor(ctx, thalweg.Position{Partition: given.Partition, Offset: given.Offset})
	}
	if err != nil {
		return nil, err
	}
	isCaughtUp, entries := opened.IsCaughtUp(), [][2][]byte{}
	for record, err := range opened.All() {
		if err != nil {
			return nil, err
		}
		entries = append(entries, [2][]byte{record.Key, record.Value})
	}
	return fields{"entries": entries, "is_caught_up": isCaughtUp}, nil
}
