package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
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
	case word == "snooze":
		if _, err := os.Stat(argument); err != nil {
			return thalweg.Snooze(50 * time.Millisecond)
		}
	case word == "exit" && queued.DeliveryCount == 1:
		runtime.Goexit()
	case word == "exit":
		panic("on purpose")
	case word == "hang":
		<-ctx.Done()
		return ctx.Err()
	case word == "hold" || word == "block":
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

// administerQueue runs a command of the job "commands".
func (c command) administerQueue(ctx context.Context) (fields, error) {
	switch c.Command {
	case "configure":
		for name, ms := range c.DurationsMs {
			c.Settings[name] = millis(ms).String()
		}
		return nil, client.ConfigureQueue(ctx, job.Group, c.Settings)
	case "pause":
		return nil, client.PauseQueue(ctx, job.Group)
	case "resume":
		return nil, client.ResumeQueue(ctx, job.Group)
	case "describe":
		return describeQueue(ctx)
	case "filter_queue":
		return describeStarts(client.SetQueueFilter(ctx, job.Group, c.Filter))
	case "filter_group":
		return describeStarts(client.SetGroupFilter(ctx, job.Group, c.Filter))
	case "group_filter":
		filter, err := client.GroupFilter(ctx, job.Group)
		return fields{"filter": filter}, err
	case "dead":
		found, err := client.ListDeadRecords(ctx, job.Group, nil)
		offsets := []int64{}
		for _, one := range found {
			offsets = append(offsets, one.Offset)
		}
		return fields{"offsets": offsets}, err
	case "inspect":
		dead, err := client.GetDeadRecord(ctx, job.Group, job.Topic, 0, c.Offset)
		if err != nil {
			return nil, err
		}
		return fields{"reason": dead.Reason, "text": string(dead.Record.Value)}, nil
	case "retry":
		return describeCount(client.RetryDeadRecord(ctx, job.Group, job.Topic, 0, c.Offset))
	case "discard":
		return describeCount(client.DiscardDeadRecord(ctx, job.Group, job.Topic, 0, c.Offset))
	case "redrive":
		result, err := client.RedriveDeadLetters(ctx, job.Group, nil)
		return fields{"records": result.Records, "refused": len(result.Refused)}, err
	}
	return nil, fmt.Errorf("there is no command %s", c.Command)
}

func describeStarts(starts []thalweg.FilterStart, err error) (fields, error) {
	offsets := []int64{}
	for _, one := range starts {
		offsets = append(offsets, one.Offset)
	}
	return fields{"offsets": offsets}, err
}

func describeCount(wasDead bool, err error) (fields, error) {
	if wasDead {
		return fields{"records": 1}, err
	}
	return fields{"records": 0}, err
}

func describeQueue(ctx context.Context) (fields, error) {
	queue, err := client.DescribeQueue(ctx, job.Group)
	if err != nil {
		return nil, err
	}
	only, tenants := queue.Partitions[0], [][]any{}
	for _, one := range queue.Tenants {
		tenants = append(tenants, []any{string(one.Name), one.Waiting})
	}
	return fields{
		"settings": queue.Settings, "is_paused": queue.IsPaused, "backlog": queue.Backlog, "dead_total": only.DeadTotal,
		"accepted_total": only.AcceptedTotal, "retried_total": only.RetriedTotal, "expired_total": only.ExpiredTotal,
		"skipped_total": only.SkippedTotal, "priority": only.Priority, "is_lookahead_full": only.IsLookaheadFull, "tenants": tenants,
	}, nil
}
