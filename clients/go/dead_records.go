package thalweg

import (
	"cmp"
	"context"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

// DeadRecord is a record that a queue no longer delivers.
type DeadRecord struct {
	TopicPartition
	Offset        int64
	DeliveryCount int
	Reason        string
	// Record has the key, value and headers. Only [Client.GetDeadRecord] sets it, if the topic still has the record.
	Record *Record
}

func deadRecordAt(dead *pb.DeadRecords, offset int64) DeadRecord {
	at := TopicPartition{dead.GetTopic(), dead.GetPartition()}
	return DeadRecord{at, offset, int(dead.GetDeliveryCount()), dead.GetReason(), nil}
}

// ListDeadOptions are the options of [Client.ListDeadRecords].
type ListDeadOptions struct {
	// Topic selects the records of one topic. Default: all.
	Topic string
	// Limit is the most records of the list. Default 100.
	Limit int
}

// ListDeadRecords returns the positions and reasons of a queue's dead records. The options may be nil.
func (c *Client) ListDeadRecords(ctx context.Context, group string, options *ListDeadOptions) (records []DeadRecord, _ error) {
	o := orZero(options)
	limit := cmp.Or(o.Limit, 100)
	request := &pb.ListDeadRecordsRequest{GroupId: group, Topic: o.Topic}
	for hasMore := true; hasMore && len(records) < limit; {
		var page pb.ListDeadRecordsResponse
		if err := c.call(ctx, c.timeout, pb.QueueService_ListDeadRecords_FullMethodName, request, &page); err != nil {
			return nil, err
		}
		c.warnOfLetters(group, page.OnlyInLetters)
		for _, dead := range page.Ranges {
			for offset := dead.Offset; offset <= dead.LastOffset && len(records) < limit; offset++ {
				records = append(records, deadRecordAt(dead, offset))
			}
			request.After = dead
		}
		hasMore = page.HasMore && len(page.Ranges) > 0
	}
	return records, nil
}

// GetDeadRecord returns a dead record with its content. It fails with OFFSET_OUT_OF_RANGE if the queue does not list the
// record as dead.
func (c *Client) GetDeadRecord(ctx context.Context, group, topic string, partition int32, offset int64) (*DeadRecord, error) {
	var answer pb.GetDeadRecordResponse
	request := &pb.GetDeadRecordRequest{GroupId: group, Topic: topic, Partition: partition, Offset: offset}
	if err := c.call(ctx, c.timeout, pb.QueueService_GetDeadRecord_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	dead := deadRecordAt(answer.Dead, offset)
	if answer.Record != nil {
		dead.Record = &decodeRecords(topic, partition, []*pb.Record{answer.Record})[0]
	}
	return &dead, nil
}

// RetryDeadRecords redelivers the dead records of a queue, with a new count, and returns their number. An empty topic
// means all topics.
func (c *Client) RetryDeadRecords(ctx context.Context, group, topic string) (int64, error) {
	return c.retryDead(ctx, &pb.RetryDeadRecordsRequest{GroupId: group, Topic: topic})
}

// RetryDeadRecord redelivers one dead record, with a new count. It returns whether the queue listed the record as dead.
func (c *Client) RetryDeadRecord(ctx context.Context, group, topic string, partition int32, offset int64) (bool, error) {
	count, err := c.retryDead(ctx, &pb.RetryDeadRecordsRequest{GroupId: group, Topic: topic, Partition: &partition, Offset: &offset})
	return count > 0, err
}

func (c *Client) retryDead(ctx context.Context, request *pb.RetryDeadRecordsRequest) (int64, error) {
	var answer pb.RetryDeadRecordsResponse
	err := c.call(ctx, c.timeout, pb.QueueService_RetryDeadRecords_FullMethodName, request, &answer)
	c.warnOfLetters(request.GroupId, answer.OnlyInLetters)
	return answer.Records, err.orNil()
}

func (c *Client) warnOfLetters(group string, count int64) {
	if count > 0 {
		c.log.Warn("thalweg: more dead jobs are only in the dead-letter topic; redrive them", "group", group, "jobs", count)
	}
}

// DiscardDeadRecord gives up one dead record, so that no retry or redrive delivers it. It returns whether the record was
// dead.
func (c *Client) DiscardDeadRecord(ctx context.Context, group, topic string, partition int32, offset int64) (bool, error) {
	var answer pb.DiscardDeadRecordsResponse
	request := &pb.DiscardDeadRecordsRequest{GroupId: group, Topic: topic, Partition: &partition, Offset: &offset}
	err := c.call(ctx, c.timeout, pb.QueueService_DiscardDeadRecords_FullMethodName, request, &answer)
	return answer.Records > 0, err.orNil()
}

// RedriveOptions are the options of [Client.RedriveDeadLetters].
type RedriveOptions struct {
	// Topic selects the letters for the records of one topic. Default: all.
	Topic string
	// IncludeUnknown adds the letters whose jobs the queue does not remember. Those jobs may be done already.
	IncludeUnknown bool
}

// Redrive is the result of [Client.RedriveDeadLetters].
type Redrive struct {
	// Records counts the letters that were written to their topics.
	Records int64
	// Unverified counts the written letters that the queue could not check, such as those that a user has changed.
	Unverified int64
	// Skipped counts the letters whose jobs are no longer dead.
	Skipped int64
	// Uncopied counts the dead jobs that have no letter yet.
	Uncopied int64
	Refused  []RefusedLetter
}

// RefusedLetter is a letter that a redrive could not write, with its position in the dead-letter topic. Its job stays dead.
type RefusedLetter struct {
	Partition int32
	Offset    int64
	Err       *Error
}

// RedriveDeadLetters writes the letters of jobs that are still dead to their topics again.
// Only this queue gets the copies. All other readers skip them.
// The options may be nil.
func (c *Client) RedriveDeadLetters(ctx context.Context, group string, options *RedriveOptions) (result Redrive, _ error) {
	o := orZero(options)
	request := &pb.RedriveDeadLettersRequest{GroupId: group, Topic: o.Topic, IncludeUnknown: o.IncludeUnknown}
	for {
		var step pb.RedriveDeadLettersResponse
		if err := c.call(ctx, c.timeout, pb.QueueService_RedriveDeadLetters_FullMethodName, request, &step); err != nil {
			return result, err
		}
		result.Records += step.Records
		result.Unverified += step.Unverified
		result.Skipped += step.Skipped
		result.Uncopied += step.Uncopied
		for _, one := range step.Refused {
			result.Refused = append(result.Refused, RefusedLetter{one.Partition, one.Offset, fromField(one.Error)})
		}
		if step.Resume == nil {
			return result, nil
		}
		request.Resume = step.Resume
	}
}
