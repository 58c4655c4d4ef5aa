package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"time"

	thalweg "github.com/thalweg-dev/thalweg/clients/go"
)

// write is one message of the job "commands", or several with one expected offset.
type write struct {
	Key, Value     []byte
	DelayMs        int64  `json:"delay_ms"`
	DeliverAtMs    int64  `json:"deliver_at_ms"`
	DelayID        string `json:"delay_id"`
	MessageID      string `json:"message_id"`
	ExpectedOffset *int64 `json:"expected_offset"`
	Replace        bool
	Records        []struct{ Key, Value []byte }
}

type command struct {
	Command, Transaction string
	Writes               []write
	IDs                  []string
	ID, Filter           string
	To                   write
	Offset               int64
	Settings             map[string]string
	DurationsMs          map[string]int64 `json:"durations_ms"`
}

// send uses the transaction, or the producer if the transaction is nil.
func (w write) send(ctx context.Context, p *thalweg.Producer, t *thalweg.Transaction) (thalweg.Delivery, error) {
	var all []thalweg.Message
	for _, one := range w.Records {
		all = append(all, thalweg.Message{Key: one.Key, Value: one.Value})
	}
	message := thalweg.Message{Key: w.Key, Value: w.Value, Delay: millis(w.DelayMs), DelayID: w.DelayID, ExpectedOffset: w.ExpectedOffset}
	message.MessageID, message.Replace = w.MessageID, w.Replace
	if w.DeliverAtMs != 0 {
		message.DeliverAt = time.UnixMilli(w.DeliverAtMs)
	}
	switch {
	case all != nil && t != nil:
		return t.SendAll(ctx, job.Topic, *w.ExpectedOffset, all...)
	case all != nil:
		return p.SendAll(ctx, *w.ExpectedOffset, all...)
	case t != nil:
		return t.Send(ctx, job.Topic, message)
	}
	return p.Send(ctx, message)
}

func writeAll(ctx context.Context, writes []write, p *thalweg.Producer, t *thalweg.Transaction) (results []fields, hasFailed bool) {
	deliveries, errs := make([]thalweg.Delivery, len(writes)), make([]error, len(writes))
	for at, one := range writes {
		deliveries[at], errs[at] = one.send(ctx, p, t)
	}
	for at, err := range errs {
		var position thalweg.Position
		if err == nil {
			position, err = deliveries[at].Wait(ctx)
		}
		result := fields{"partition": position.Partition, "offset": position.Offset, "delay_id": position.DelayID, "repeat": position.Repeat}
		if failure, ok := errors.AsType[*thalweg.Error](err); ok {
			result, hasFailed = describe(err), true
			result["end_offset"] = failure.EndOffset
		}
		results = append(results, result)
	}
	return results, hasFailed
}

func (c command) run(ctx context.Context, producer *thalweg.Producer, transactional *thalweg.TransactionalProducer) (fields, error) {
	switch {
	case c.Transaction != "":
		answer := fields{}
		err := transactional.Transact(ctx, func(t *thalweg.Transaction) error {
			results, hasFailed := writeAll(ctx, c.Writes, nil, t)
			if answer["results"] = results; hasFailed || c.Transaction == "abort" {
				return errOnPurpose
			}
			return nil
		})
		if errors.Is(err, errOnPurpose) {
			err = nil
		}
		return answer, err
	case c.Command == "write":
		results, _ := writeAll(ctx, c.Writes, producer, nil)
		return fields{"results": results}, nil
	}
	for _, one := range c.Writes {
		if _, err := one.send(ctx, producer, nil); err != nil {
			return nil, err
		}
	}
	return c.administer(ctx)
}

func (c command) reschedule(ctx context.Context) (thalweg.Rescheduling, error) {
	if c.To.DeliverAtMs != 0 {
		return client.RescheduleDelayedAt(ctx, job.Topic, c.ID, time.UnixMilli(c.To.DeliverAtMs))
	}
	return client.RescheduleDelayed(ctx, job.Topic, c.ID, millis(c.To.DelayMs))
}

func (c command) administer(ctx context.Context) (fields, error) {
	switch c.Command {
	case "reschedule":
		result, err := c.reschedule(ctx)
		return fields{"rescheduled": result.Rescheduled, "too_late": result.TooLate}, err
	case "cancel":
		result, err := client.CancelDelayed(ctx, job.Topic, c.IDs...)
		return fields{"cancelled": result.Cancelled, "too_late": result.TooLate}, err
	case "list":
		found, err := client.ListDelayed(ctx, job.Topic, nil)
		records := []fields{}
		for _, one := range found {
			records = append(records, fields{"id": one.DelayID, "partition": one.Partition, "due_ms": one.Due.UnixMilli(), "value": one.Value})
		}
		return fields{"records": records}, err
	case "count":
		count, err := client.CountDelayed(ctx, job.Topic)
		return fields{"records": count}, err
	}
	return c.administerQueue(ctx)
}

func commands(ctx context.Context) error {
	producer := client.Producer(job.Topic, &thalweg.ProducerOptions{Linger: millis(job.LingerMs)})
	transactional := client.TransactionalProducer(job.Group, nil)
	for input := json.NewDecoder(os.Stdin); ; {
		var next command
		if err := input.Decode(&next); errors.Is(err, io.EOF) {
			return producer.Close(ctx)
		} else if err != nil {
			return err
		}
		answer, err := next.run(ctx, producer, transactional)
		if err != nil {
			return err
		}
		emit("answer", answer)
	}
}
