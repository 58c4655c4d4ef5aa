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
	maxDelay        = 366 * 24 * time.Hour
	maxDelayIDBytes = 249
	// The most ids of a request, and the most records of a page.
	delayPage = 1000
)

func (m *Message) isDelayed() bool { return m.Delay != 0 || !m.DeliverAt.IsZero() }

// delayHeaders checks the delay of a message, and returns it as headers. It rounds up, so that no record is early.
func (m *Message) delayHeaders() ([]*pb.Header, *Error) {
	hasTime := !m.DeliverAt.IsZero()
	switch {
	case !m.isDelayed() && m.DelayID == "":
		return nil, nil
	case !m.isDelayed():
		return nil, invalid("DelayID needs Delay or DeliverAt")
	case m.Delay != 0 && hasTime || m.ExpectedOffset != nil:
		return nil, invalid("give only one of Delay, DeliverAt and ExpectedOffset")
	case m.Delay < 0 || m.Delay > maxDelay:
		return nil, invalid("Delay must be from 0 to 366 days, not %v", m.Delay)
	case hasTime && (m.DeliverAt.UTC().Year() < 2001 || time.Until(m.DeliverAt) > maxDelay):
		return nil, invalid("DeliverAt must be from the year 2001 to 366 days from now, not %v", m.DeliverAt)
	case len(m.DelayID) > maxDelayIDBytes:
		return nil, invalid("DelayID has %d bytes, and the limit is %d", len(m.DelayID), maxDelayIDBytes)
	}
	const up = time.Millisecond - 1
	key, ms := "thalweg-delay", (m.Delay + up).Milliseconds()
	if hasTime {
		key, ms = "thalweg-deliver-at", m.DeliverAt.Add(up).UnixMilli()
	}
	headers := []*pb.Header{{Key: key, Value: fmt.Append(nil, ms)}}
	if m.DelayID != "" {
		headers = append(headers, &pb.Header{Key: "thalweg-delay-id", Value: []byte(m.DelayID)})
	}
	return headers, nil
}

// isDelayHeader tells whether the header names a delay. A record that is delayed again may still have one.
func isDelayHeader(header *pb.Header) bool {
	return header.Key == "thalweg-delay" || header.Key == "thalweg-deliver-at" || header.Key == "thalweg-delay-id"
}

// Cancellation is the result of [Client.CancelDelayed]. The numbers can be too low if the client had to repeat the call.
type Cancellation struct {
	// Cancelled counts the records that never appear in the topic.
	Cancelled int64
	// TooLate counts the records whose delivery has begun. Records that are already delivered do not count.
	TooLate int64
}

// CancelDelayed cancels the delayed records that have one of these ids.
func (c *Client) CancelDelayed(ctx context.Context, topic string, ids ...string) (result Cancellation, _ error) {
	for some := range slices.Chunk(ids, delayPage) {
		var answer pb.CancelDelayedRecordsResponse
		request := &pb.CancelDelayedRecordsRequest{Topic: topic, Ids: some}
		if err := c.call(ctx, c.timeout, pb.DelayService_CancelDelayedRecords_FullMethodName, request, &answer); err != nil {
			return result, err
		}
		result.Cancelled += int64(answer.Cancelled)
		result.TooLate += int64(answer.TooLate)
	}
	return result, nil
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
