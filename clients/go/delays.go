package thalweg

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	maxDelay   = 366 * 24 * time.Hour
	maxIDBytes = 249
	// The most ids of a request, and the most records of a page.
	delayPage = 1000
)

func (m *Message) isDelayed() bool { return m.Delay != 0 || !m.DeliverAt.IsZero() }

// delayHeaders checks the delay of a message, and returns it as headers.
func (m *Message) delayHeaders() ([]*pb.Header, *Error) {
	hasTime := !m.DeliverAt.IsZero()
	switch {
	case m.Replace && (!m.isDelayed() || m.Key == nil || m.DelayID == "" && m.id() == ""):
		return nil, invalid("Replace needs a delay, a Key, and DelayID or MessageID")
	case !m.isDelayed() && m.DelayID == "":
		return nil, nil
	case !m.isDelayed():
		return nil, invalid("DelayID needs Delay or DeliverAt")
	case m.Delay != 0 && hasTime || m.ExpectedOffset != nil:
		return nil, invalid("give only one of Delay, DeliverAt and ExpectedOffset")
	case len(m.DelayID) > maxIDBytes:
		return nil, invalid("DelayID has %d bytes, and the limit is %d", len(m.DelayID), maxIDBytes)
	}
	ms, err := dueMs(m.Delay, m.DeliverAt)
	if err != nil {
		return nil, err
	}
	key := "thalweg-delay"
	if hasTime {
		key = "thalweg-deliver-at"
	}
	due := fmt.Append(nil, ms)
	if m.Replace {
		due = append(due, ";replace"...)
	}
	headers := []*pb.Header{{Key: key, Value: due}}
	if m.DelayID != "" {
		headers = append(headers, &pb.Header{Key: "thalweg-delay-id", Value: []byte(m.DelayID)})
	}
	return headers, nil
}

// dueMs checks a time, or the delay if the time is zero, and returns it in milliseconds. It rounds up, so that no record
// is early.
func dueMs(delay time.Duration, at time.Time) (int64, *Error) {
	const up = time.Millisecond - 1
	switch {
	case delay < 0 || delay > maxDelay:
		return 0, invalid("Delay must be from 0 to 366 days, not %v", delay)
	case at.IsZero():
		return (delay + up).Milliseconds(), checkUnit("Delay", delay)
	case at.UTC().Year() < 2001 || time.Until(at) > maxDelay:
		return 0, invalid("DeliverAt must be from the year 2001 to 366 days from now, not %v", at)
	}
	return at.Add(up).UnixMilli(), nil
}

// isDelayHeader tells whether the header names a delay. A record that is delayed again may still have one.
func isDelayHeader(header *pb.Header) bool {
	return slices.Contains([]string{"thalweg-delay", "thalweg-deliver-at", "thalweg-delay-id"}, header.Key)
}

// Cancellation is the result of [Client.CancelDelayed]. The numbers can be too low if the client had to repeat the call.
type Cancellation struct {
	// Cancelled counts the records that never appear in the topic.
	Cancelled int64
	// TooLate counts the records whose delivery has begun. The call then fails, unless the broker is of version 0.11.
	TooLate int64
}

// CancelDelayed cancels the delayed records that have one of these ids, after this client's earlier sends. It fails with
// RECORD_NOT_PENDING if an id has no waiting record, or the delivery of one has begun. The other records are then cancelled.
func (c *Client) CancelDelayed(ctx context.Context, topic string, ids ...string) (result Cancellation, _ error) {
	if err := c.waitForSends(ctx, topic); err != nil {
		return result, err
	}
	var failure *Error
	for some := range slices.Chunk(ids, delayPage) {
		var answer pb.CancelDelayedRecordsResponse
		request := &pb.CancelDelayedRecordsRequest{Topic: topic, Ids: some}
		if err := c.call(ctx, c.timeout, pb.DelayService_CancelDelayedRecords_FullMethodName, request, &answer); err != nil {
			return result, err
		}
		result.Cancelled += int64(answer.Cancelled)
		result.TooLate += int64(answer.TooLate)
		failure = cmp.Or(failure, fromField(answer.Error))
	}
	return result, failure.orNil()
}

// Rescheduling is the result of [Client.RescheduleDelayed].
type Rescheduling struct {
	// Rescheduled counts the records that have the new time.
	Rescheduled int64
	// TooLate counts the records whose delivery has begun. The call then fails, unless the broker is of version 0.11.
	TooLate int64
}

// RescheduleDelayed atomically gives the delayed records with this id a new delay, which counts from now. It is ordered
// after this client's earlier sends. It fails with RECORD_NOT_PENDING if no such record waits, or the delivery of one
// has begun.
func (c *Client) RescheduleDelayed(ctx context.Context, topic, id string, delay time.Duration) (Rescheduling, error) {
	ms, err := dueMs(delay, time.Time{})
	if err != nil {
		return Rescheduling{}, err
	}
	due := &pb.RescheduleDelayedRecordsRequest_AfterMs{AfterMs: uint64(ms)}
	return c.reschedule(ctx, &pb.RescheduleDelayedRecordsRequest{Topic: topic, Ids: []string{id}, Due: due})
}

// RescheduleDelayedAt is like [Client.RescheduleDelayed], with a time instead of a delay.
func (c *Client) RescheduleDelayedAt(ctx context.Context, topic, id string, at time.Time) (Rescheduling, error) {
	if at.IsZero() {
		return Rescheduling{}, invalid("the time is zero")
	}
	ms, err := dueMs(0, at)
	if err != nil {
		return Rescheduling{}, err
	}
	due := &pb.RescheduleDelayedRecordsRequest_AtMs{AtMs: ms}
	return c.reschedule(ctx, &pb.RescheduleDelayedRecordsRequest{Topic: topic, Ids: []string{id}, Due: due})
}

func (c *Client) reschedule(ctx context.Context, request *pb.RescheduleDelayedRecordsRequest) (Rescheduling, error) {
	if err := c.waitForSends(ctx, request.Topic); err != nil {
		return Rescheduling{}, err
	}
	var answer pb.RescheduleDelayedRecordsResponse
	err := c.call(ctx, c.timeout, pb.DelayService_RescheduleDelayedRecords_FullMethodName, request, &answer)
	return Rescheduling{int64(answer.Rescheduled), int64(answer.TooLate)}, cmp.Or(err, fromField(answer.Error)).orNil()
}

// waitForSends waits until the earlier messages for a topic are written or have failed. Flush still reports failures.
func (c *Client) waitForSends(ctx context.Context, topic string) *Error {
	var batches []*batch
	for s := range c.unflushed.Range {
		batches = append(batches, s.(*sender).hurryTopic(topic)...)
	}
	for p := range c.transacting.Range {
		batches = append(batches, p.(*TransactionalProducer).sender.hurryTopic(topic)...)
	}
	ctx, cancel := c.clock.withDeadline(ctx, c.clock.now().Add(c.timeout))
	defer cancel()
	for _, b := range batches {
		select {
		case <-b.done:
		case <-ctx.Done():
			cause := b.sender.explain(context.Cause(ctx))
			text := fmt.Sprintf("earlier records for %s have no acknowledgement yet: %v", topic, cause)
			return &Error{Code: "WAIT_TIMED_OUT", Message: text, Retriable: true, cause: cause}
		}
	}
	return nil
}

// DelayedRecord is a record that waits for its time. Its offset is -1.
type DelayedRecord struct {
	Record
	DelayID string
	Due     time.Time
	// Undeliverable tells whether the topic that the record was written to is deleted.
	Undeliverable bool
}

// ListDelayedOptions are the options of [Client.ListDelayed].
type ListDelayedOptions struct {
	// DelayID selects the records with this id. Default: all.
	DelayID string
	// Limit is the most records of the list. Default 100.
	Limit int
}

// ListDelayed returns records that wait, the next one first. It omits those of open transactions. The options may be nil.
func (c *Client) ListDelayed(ctx context.Context, topic string, options *ListDelayedOptions) (records []DelayedRecord, _ error) {
	o := orZero(options)
	request := &pb.ListDelayedRecordsRequest{Topic: topic, Id: o.DelayID}
	for limit := cmp.Or(o.Limit, 100); len(records) < limit; {
		var page pb.ListDelayedRecordsResponse
		request.Limit = uint32(min(limit-len(records), delayPage))
		if err := c.call(ctx, c.timeout, pb.DelayService_ListDelayedRecords_FullMethodName, request, &page); err != nil {
			return nil, err
		}
		for _, one := range page.Records {
			record := decodeRecords(topic, one.Partition, []*pb.Record{cmp.Or(one.Record, &pb.Record{})})[0]
			records = append(records, DelayedRecord{record, one.Id, time.UnixMilli(one.DueMs), one.Undeliverable})
		}
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			break
		}
	}
	return records, nil
}

// CountDelayed returns the number of records that wait, with those of open transactions.
func (c *Client) CountDelayed(ctx context.Context, topic string) (count int64, _ error) {
	var answer pb.DescribeDelaysResponse
	err := c.call(ctx, c.timeout, pb.DelayService_DescribeDelays_FullMethodName, &pb.DescribeDelaysRequest{Topic: topic}, &answer)
	for _, one := range answer.Topics {
		count += int64(one.Records)
	}
	return count, err.orNil()
}
