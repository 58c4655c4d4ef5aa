package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

func handleJob(ctx context.Context, queued *thalweg.Job) error {
	delivery := fields{"delivery_count": queued.DeliveryCount, "is_last_delivery": queued.IsLastDelivery}
	emitRecord(ctx, "began", &queued.Record, delivery)
	var word, argument string
	_, _ = fmt.Fscan(strings.NewReader(string(queued.Value)), &word, &argument)
	duration, _ := time.ParseDuration(argument + "ms")
	switch {
	case word == "fail":
		return errOnPurpose
	case word == "reject":
		return thalweg.Reject("on purpose")
	case word == "retry" && queued.DeliveryCount == 1:
		return thalweg.Retry(duration)
	case word == "sleep":
		time.Sleep(duration)
	case word == "hold":
		defer context.AfterFunc(ctx, func() { emit("lost", describe(context.Cause(ctx))) })()
		for _, err := os.Stat(argument); err != nil; _, err = os.Stat(argument) {
			time.Sleep(20 * time.Millisecond)
		}
	}
	emitRecord(ctx, "finished", &queued.Record, delivery)
	return nil
}

func work(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() { emit("stopping") })()
	options := &thalweg.WorkerOptions{Concurrency: job.Concurrency, Lock: millis(job.LockMs)}
	return client.Worker(job.Group, []string{job.Topic}, options).Run(ctx, handleJob)
}

func queueAdministration(ctx context.Context) error {
	const limit, pause = "share.delivery.count.limit", "share.retry.backoff.ms"
	configured := client.ConfigureQueue(ctx, job.Group, map[string]string{limit: "7"}, pause)
	queue, described := client.DescribeQueue(ctx, job.Group)
	count, retried := client.RetryDeadRecords(ctx, job.Group, "")
	if err := errors.Join(configured, described, retried); err != nil {
		return err
	}
	settings := fields{limit: queue.Settings[limit], pause: queue.Settings[pause]}
	emit("queue", fields{"settings": settings, "dead": queue.Partitions[0].Dead, "retried": count})
	return nil
}
