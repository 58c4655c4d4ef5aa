// The driver of the conformance suite.
package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

type fields = map[string]any

var (
	job struct {
		Bookmark                         *thalweg.Bookmark
		GiveUp                           bool `json:"give_up"`
		Job, Addresses, Topic, Group, To string
		Bulk, Loop, Latest               bool
		Concurrency, Records, Size       int
		Offset                           *int64
		TimeMs                           int64  `json:"time_ms"`
		BufferBytes                      int    `json:"buffer_bytes"`
		DeliveryTimeoutMs                int64  `json:"delivery_timeout_ms"`
		CommitIntervalMs                 int64  `json:"commit_interval_ms"`
		JobTimeoutMs                     int64  `json:"job_timeout_ms"`
		SessionTimeoutMs                 int64  `json:"session_timeout_ms"`
		InstanceID                       string `json:"instance_id"`
		TransactionalID                  string `json:"transactional_id"`
		IgnoresSendErrors                bool   `json:"ignores_send_errors"`
		DeadLetter                       string `json:"dead_letter"`
		TraceID                          string `json:"trace_id"`
		Tenant, Filter                   string
		Notices, Health, Spans, Baggage  bool
		TimeoutMs                        int64  `json:"timeout_ms"`
		BatchRecords                     int    `json:"batch_records"`
		BatchWaitMs                      int64  `json:"batch_wait_ms"`
		CommitEvery                      int    `json:"commit_every"`
		HangsAfter                       string `json:"hangs_after"`
		RetryPauseMs                     int64  `json:"retry_pause_ms"`
		SeekTo                           *int64 `json:"seek_to"`
		LockMs                           int64  `json:"lock_ms"`
		Waits                            bool
		LingerMs                         int64 `json:"linger_ms"`
	}
	client       *thalweg.Client
	member       *thalweg.Consumer
	sought       = map[int64]bool{}
	errOnPurpose = errors.New("on purpose")
)

func millis(count int64) time.Duration { return time.Duration(count) * time.Millisecond }

func emit(event string, parts ...fields) {
	all := fields{"event": event, "time_ms": time.Now().UnixMilli()}
	for _, part := range parts {
		maps.Copy(all, part)
	}
	line, _ := json.Marshal(all)
	fmt.Println(string(line))
}

func describe(err error) fields {
	failure := &thalweg.Error{}
	errors.As(err, &failure)
	return fields{"code": failure.Code, "retriable": failure.Retriable, "message": fmt.Sprint(err)}
}

func emitRecord(ctx context.Context, event string, r *thalweg.Record, more ...fields) {
	headers := [][2]any{}
	for _, header := range r.Headers {
		headers = append(headers, [2]any{header.Key, header.Value})
	}
	emit(event, append(more, fields{
		"partition": r.Partition, "offset": r.Offset, "timestamp_ms": r.Timestamp.UnixMilli(), "headers": headers,
		"key": r.Key, "value": r.Value[:min(len(r.Value), 1000)], "trace_id": trace.SpanContextFromContext(ctx).TraceID(),
		"tenant": baggage.FromContext(ctx).Member("tenant").Value(),
	})...)
}

func readMessage(input *json.Decoder) (thalweg.Message, error) {
	var given struct {
		Key, Value  []byte
		Headers     [][2]*string
		TimestampMs int64 `json:"timestamp_ms"`
	}
	err := input.Decode(&given)
	message := thalweg.Message{Key: given.Key, Value: given.Value}
	if given.TimestampMs != 0 {
		message.Timestamp = time.UnixMilli(given.TimestampMs)
	}
	for _, pair := range given.Headers {
		header := thalweg.Header{Key: *pair[0]}
		if pair[1] != nil {
			header.Value, _ = base64.StdEncoding.DecodeString(*pair[1])
		}
		message.Headers = append(message.Headers, header)
	}
	return message, err
}

func produce(ctx context.Context) error {
	options := &thalweg.ProducerOptions{BufferBytes: job.BufferBytes, DeliveryTimeout: millis(job.DeliveryTimeoutMs)}
	producer, input := client.Producer(job.Topic, options), json.NewDecoder(os.Stdin)
	var reports sync.WaitGroup
	for number := 0; ; number++ {
		message, err := readMessage(input)
		if errors.Is(err, io.EOF) {
			reports.Wait()
			return producer.Flush(ctx)
		}
		delivery, err := producer.Send(ctx, message)
		if err != nil {
			return err
		}
		if job.Bulk {
			emit("accepted")
			continue
		}
		reports.Go(func() {
			if position, err := delivery.Wait(ctx); err != nil {
				emit("failed", fields{"number": number}, describe(err))
			} else {
				emit("written", fields{"number": number, "partition": position.Partition, "offset": position.Offset})
			}
		})
	}
}

func handle(ctx context.Context, record *thalweg.Record) error {
	emitRecord(ctx, "began", record)
	if bytes.HasPrefix(record.Value, []byte("fail")) {
		return errOnPurpose
	}
	if bytes.HasPrefix(record.Value, []byte("reject")) {
		return thalweg.Permanent(errOnPurpose)
	}
	var offset int64
	if _, err := fmt.Sscanf(string(record.Value), "seek %d", &offset); err == nil && !sought[record.Offset] {
		sought[record.Offset] = true
		if err := member.SeekTo(job.Topic, record.Partition, offset); err != nil {
			return err
		}
	}
	var ms time.Duration
	if _, err := fmt.Sscanf(string(record.Value), "sleep %d", &ms); err == nil {
		time.Sleep(ms * time.Millisecond)
	}
	emitRecord(ctx, "finished", record)
	return nil
}

func consumer() *thalweg.Consumer {
	options := &thalweg.ConsumerOptions{
		StartAtLatest: job.Latest, InstanceID: job.InstanceID, CommitInterval: millis(job.CommitIntervalMs),
		JobTimeout: millis(job.JobTimeoutMs), SessionTimeout: millis(job.SessionTimeoutMs), ManualCommit: job.CommitEvery > 0,
	}
	if job.Notices {
		options.OnAssigned, options.OnRevoked = assigned, revoked
	}
	member = client.Consumer(job.Group, []string{job.Topic}, options)
	if job.Health {
		go watchHealth()
	}
	return member
}

func consume(ctx context.Context) error {
	options := thalweg.RunOptions{Concurrency: job.Concurrency, DeadLetter: job.DeadLetter, RetryPause: millis(job.RetryPauseMs)}
	if job.BatchRecords > 0 {
		batches := &thalweg.BatchOptions{RunOptions: options, MaxRecords: job.BatchRecords, MaxWait: millis(job.BatchWaitMs)}
		return consumer().RunBatches(ctx, handleBatch, batches)
	}
	if !job.Loop {
		return consumer().Run(ctx, handle, &options)
	}
	var collected []*thalweg.Record
	for record, err := range consumer().Records(ctx) {
		if err == nil {
			err = handle(ctx, record)
		}
		if collected = append(collected, record); err == nil && len(collected) == job.CommitEvery {
			insert(collected)
			_, err = member.Commit(context.WithoutCancel(ctx), collected...)
			collected = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func transform(ctx context.Context) error {
	producer := client.TransactionalProducer(job.TransactionalID, transactionOptions())
	return consumer().Transform(ctx, producer, func(ctx context.Context, r *thalweg.Record, t *thalweg.Transaction) error {
		_, err := t.Send(ctx, job.To, thalweg.Message{Value: r.Value, Partition: &r.Partition})
		if job.IgnoresSendErrors {
			err = nil
		}
		return errors.Join(err, handle(ctx, r))
	})
}

func transactions(ctx context.Context) error {
	producer := client.TransactionalProducer(job.Group, nil)
	write := func(value string, outcome error) error {
		return producer.Transact(ctx, func(t *thalweg.Transaction) error {
			_, err := t.Send(ctx, job.Topic, thalweg.Message{Value: []byte(value)})
			return errors.Join(err, outcome)
		})
	}
	if err := write("aborted", errOnPurpose); !errors.Is(err, errOnPurpose) {
		return err
	}
	return write("committed", nil)
}

func read(ctx context.Context) error {
	options := &thalweg.ReadOptions{UntilEnd: true, Filter: job.Filter, Bookmark: job.Bookmark}
	emitBookmark := func() {
		if job.Bookmark != nil {
			emit("bookmark", fields{"bookmark": job.Bookmark})
		}
	}
	if job.Offset != nil {
		options.Start = thalweg.AtOffset(*job.Offset)
	} else if job.TimeMs != 0 {
		options.Start = thalweg.AtTime(time.UnixMilli(job.TimeMs))
	}
	for record, err := range client.Read(ctx, job.Topic, options) {
		if err != nil {
			return err
		}
		emitRecord(ctx, "record", record)
		if job.GiveUp {
			break
		}
		emitBookmark()
	}
	emitBookmark()
	return nil
}

func topics(ctx context.Context) error {
	created := client.CreateTopic(ctx, job.Topic, &thalweg.TopicOptions{Partitions: 3, Configs: map[string]string{"retention.ms": "3600000"}})
	accepted := client.CreateTopic(ctx, job.Topic, &thalweg.TopicOptions{ExistOK: true})
	names, listed := client.ListTopics(ctx)
	topic, described := client.DescribeTopic(ctx, job.Topic)
	if err := errors.Join(created, accepted, listed, described); err != nil {
		return err
	}
	emit("topics", fields{
		"partitions": len(topic.Partitions), "retention": topic.Configs["retention.ms"], "listed": slices.Contains(names, job.Topic),
		"second_creation": describe(client.CreateTopic(ctx, job.Topic, nil))["code"],
	})
	return client.DeleteTopic(ctx, job.Topic)
}

func writeMany(ctx context.Context) error {
	producer := client.Producer(job.Topic, &thalweg.ProducerOptions{Linger: millis(job.LingerMs)})
	value := bytes.Repeat([]byte("x"), job.Size)
	emit("began")
	for range job.Records {
		delivery, err := producer.Send(ctx, thalweg.Message{Value: value})
		if err == nil && job.Waits {
			_, err = delivery.Wait(ctx)
		}
		if err != nil {
			return err
		}
	}
	defer emit("finished")
	return producer.Flush(ctx)
}

func readMany(ctx context.Context) error {
	count := 0
	for _, err := range consumer().Records(ctx) {
		if count++; err != nil {
			return err
		} else if count == 1 {
			emit("began")
		} else if count == job.Records {
			emit("finished")
			break
		}
	}
	return nil
}

func run() (err error) {
	if err = json.Unmarshal([]byte(os.Args[1]), &job); err != nil {
		return err
	}
	if client, err = thalweg.NewClient(job.Addresses, &thalweg.ClientOptions{Timeout: millis(job.TimeoutMs)}); err != nil {
		return err
	}
	defer client.Close()
	if job.Spans {
		exportSpans()
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if job.Baggage {
		otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}))
	}
	if job.Tenant != "" {
		members, err := baggage.Parse("tenant=" + job.Tenant)
		if err != nil {
			return err
		}
		ctx = baggage.ContextWithBaggage(ctx, members)
	}
	if id, err := trace.TraceIDFromHex(job.TraceID); err == nil {
		span := trace.SpanContextConfig{TraceID: id, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled}
		ctx = trace.ContextWithSpanContext(ctx, trace.NewSpanContext(span))
	}
	return map[string]func(context.Context) error{
		"produce": produce, "consume": consume, "transform": transform, "transactions": transactions, "read": read,
		"topics": topics, "write_many": writeMany, "read_many": readMany, "limits": limits, "closed_transaction": closedTransaction,
		"administration": administration, "testing": useTestHelpers, "work": work, "queue_administration": queueAdministration,
		"commands": commands, "table": table, "resume": resume,
	}[job.Job](ctx)
}

func main() {
	if err := run(); err != nil {
		emit("error", describe(err))
		os.Exit(1)
	}
	if job.Records > 0 {
		// The benchmark reads the memory of this process.
		_, _ = io.ReadAll(os.Stdin)
	}
}
