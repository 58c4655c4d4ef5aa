package main

import (
	"context"
	"errors"
	"io"
	"os"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
	"github.com/thalweg-dev/thalweg/clients/go/thalwegtest"
	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"go.opentelemetry.io/otel"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func insert(records []*thalweg.Record) {
	emit("inserted", fields{"size": len(records)})
	if string(records[len(records)-1].Value) == job.HangsAfter {
		time.Sleep(time.Hour)
	}
}

func handleBatch(ctx context.Context, records []*thalweg.Record) error {
	for _, record := range records {
		if err := handle(ctx, record); err != nil {
			return err
		}
	}
	insert(records)
	if job.CommitEvery > 0 {
		_, err := member.CommitAll(ctx)
		return err
	}
	return nil
}

func emitPartitions(event string, partitions []thalweg.TopicPartition) {
	var indexes []int32
	for _, one := range partitions {
		indexes = append(indexes, one.Partition)
	}
	emit(event, fields{"partitions": indexes})
}

func assigned(_ context.Context, partitions []thalweg.TopicPartition) (err error) {
	emitPartitions("assigned", partitions)
	for _, one := range partitions {
		if job.SeekTo != nil {
			err = errors.Join(err, member.SeekTo(one.Topic, one.Partition, *job.SeekTo))
		}
	}
	return err
}

func revoked(ctx context.Context, partitions []thalweg.TopicPartition) (err error) {
	emitPartitions("revoked", partitions)
	if job.CommitEvery > 0 {
		_, err = member.CommitAll(ctx)
	}
	return err
}

func watchHealth() {
	for range time.Tick(100 * time.Millisecond) {
		health := member.Health()
		event := fields{"problem": nil, "partitions": len(health.Partitions)}
		if health.Problem != nil {
			event["problem"] = health.Problem.Error()
		}
		emit("health", event)
	}
}

type spanPrinter struct{ *tracetest.SpanRecorder }

func (spanPrinter) OnEnd(span sdk.ReadOnlySpan) {
	attributes, links := fields{}, []string{}
	for _, one := range span.Attributes() {
		attributes[string(one.Key)] = one.Value.AsInterface()
	}
	for _, link := range span.Links() {
		links = append(links, link.SpanContext.SpanID().String())
	}
	emit("span", fields{
		"name": span.Name(), "kind": span.SpanKind().String(), "attributes": attributes, "links": links,
		"id": span.SpanContext().SpanID(), "parent": span.Parent().SpanID(),
	})
}

func exportSpans() {
	otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithSpanProcessor(spanPrinter{tracetest.NewSpanRecorder()})))
}

func transactionOptions() *thalweg.TransactionOptions {
	return &thalweg.TransactionOptions{DeliveryTimeout: millis(job.DeliveryTimeoutMs)}
}

func limits(ctx context.Context) error {
	producer, transactional := client.Producer(job.Topic, &transactionOptions().ProducerOptions), client.TransactionalProducer(job.Topic, transactionOptions())
	message := thalweg.Message{Value: []byte("x")}
	_, err := producer.Send(ctx, message)
	if err = errors.Join(err, producer.Flush(ctx)); err != nil {
		return err
	}
	emit("written")
	_, _ = io.ReadAll(os.Stdin)
	delivery, err := producer.Send(ctx, message)
	if err != nil {
		return err
	}
	delivery.OnDone(func(_ thalweg.Position, err error) { emit("failed", describe(err)) })
	limit := func(name string, wait func(context.Context) error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if err := wait(ctx); errors.Is(err, context.DeadlineExceeded) {
			emit("ended", fields{"wait": name}, describe(err))
		}
	}
	limit("result", func(ctx context.Context) error { _, err := delivery.Wait(ctx); return err })
	limit("flush", producer.Flush)
	limit("transaction", func(ctx context.Context) error {
		return transactional.Transact(ctx, func(t *thalweg.Transaction) error { _, err := t.Send(ctx, job.Topic, message); return err })
	})
	limit("close", client.Shutdown)
	return nil
}

func closedTransaction(ctx context.Context) error {
	producer := client.TransactionalProducer(job.Topic, &thalweg.TransactionOptions{TransactionTimeout: 10 * time.Minute})
	return producer.Transact(ctx, func(t *thalweg.Transaction) error {
		delivery, err := t.Send(ctx, job.Topic, thalweg.Message{Value: []byte("open")})
		if err == nil {
			_, err = delivery.Wait(ctx)
		}
		return errors.Join(err, client.Close())
	})
}

func administration(ctx context.Context) error {
	for _, target := range []thalweg.Start{{}, thalweg.AtOffset(3), thalweg.AtLatest(), thalweg.AtTime(time.Unix(1e9, 0))} {
		reset := client.ResetGroup(ctx, job.Group, job.Topic, target)
		lags, err := client.GroupLag(ctx, job.Group)
		if err = errors.Join(reset, err); err != nil {
			return err
		}
		emit("lag", fields{"lags": []*int64{lags[0].Lag}})
	}
	emit("unforced", describe(client.GrowTopic(ctx, job.Topic, 3)))
	emit("beyond", describe(client.ResetGroup(ctx, job.Group, job.Topic, thalweg.AtOffset(1e9))))
	changed := errors.Join(client.ForceGrowTopic(ctx, job.Topic, 3), client.ForceGrowTopic(ctx, job.Topic, 3),
		client.ConfigureTopic(ctx, job.Topic, map[string]string{"retention.ms": "5000000"}, "segment.ms"))
	configs, read := client.TopicConfigs(ctx, job.Topic)
	answer, err := pb.NewAdminServiceClient(client.Conn()).DescribeTopics(ctx, &pb.DescribeTopicsRequest{Names: []string{job.Topic}})
	if err = errors.Join(changed, read, err); err != nil {
		return err
	}
	topic := answer.Results[0].Topic
	emit("topic", fields{"partitions": len(topic.Partitions), "retention": configs["retention.ms"], "segment": configs["segment.ms"], "stub": topic.Name})
	return nil
}

func useTestHelpers(ctx context.Context) error {
	server, err := thalwegtest.StartDev()
	if err != nil {
		return err
	}
	defer server.Stop()
	own, err := thalweg.NewClient(server.Address, nil)
	if err != nil {
		return err
	}
	names, err := own.ListTopics(ctx)
	emit("server", fields{"address": server.Address, "topics": len(names)})
	return errors.Join(err, own.Close(), handle(ctx, thalwegtest.MakeRecord("made")))
}
