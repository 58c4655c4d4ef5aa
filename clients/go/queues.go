package thalweg

import (
	"context"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const pausedSetting = "share.paused"

// Queue is the description of a queue.
type Queue struct {
	Group string
	// Workers is the number of connected workers.
	Workers    int
	Partitions []QueuePartition
	// Settings has all settings, also those that have their defaults.
	Settings map[string]string
	IsPaused bool
	// Backlog counts the waiting and running jobs, for autoscalers. It is nil if it is not known.
	Backlog *int64
	// Tenants are the 10 largest tenants of a fair queue, largest first. It is empty unless the caller may read all its topics.
	Tenants []QueueTenant
}

// QueueTenant counts the unfinished jobs of one tenant of a fair queue.
type QueueTenant struct {
	// Name has the first 256 bytes of the key or header. It is nil if the jobs have none, or if it could not be read in time.
	Name []byte
	// IsUnnamed tells whether the jobs name no tenant.
	IsUnnamed                 bool
	Waiting, Locked, Retrying int64
}

// QueuePartition counts the records of a queue in one partition by their state.
type QueuePartition struct {
	TopicPartition
	Waiting, Locked, Retrying, Dead int64
	// OldestAge is the age of the first record that is neither accepted nor dead. It is 0 if there is none.
	OldestAge time.Duration
	// Problem tells why records are not delivered, or not copied to the dead-letter topic. It is usually empty.
	Problem string
	// DeadTotal counts the jobs that have died.
	DeadTotal int64
	// These totals count accepted jobs, retries, and jobs that were deleted from their topic before they were done.
	AcceptedTotal, RetriedTotal, ExpiredTotal *int64
	// IsPartial tells whether more records may wait than Waiting says, for example because the leader does not answer.
	IsPartial bool
	// SkippedTotal counts the records that the queue's filter has skipped.
	SkippedTotal *int64
	// Priority is the rank of the topic: 1 is the highest. It is 0 if the queue has no priorities.
	Priority int
	// IsLookaheadFull tells whether the filter and fairness do not see all waiting records yet.
	IsLookaheadFull bool
}

// ConfigureQueue sets some settings of a queue, and brings the defaults of others back. It creates the queue if necessary.
// A duration is text such as "1h30m", which [time.Duration.String] returns.
func (c *Client) ConfigureQueue(ctx context.Context, group string, set map[string]string, unset ...string) error {
	request := &pb.ConfigureQueueRequest{GroupId: group, Set: set, Unset: unset}
	return c.call(ctx, c.timeout, pb.QueueService_ConfigureQueue_FullMethodName, request, &pb.ConfigureQueueResponse{}).orNil()
}

// DescribeQueue returns the settings of a queue, and counts its workers and records.
func (c *Client) DescribeQueue(ctx context.Context, group string) (*Queue, error) {
	request := &pb.DescribeQueueRequest{GroupId: group, WithTenants: true}
	var answer pb.DescribeQueueResponse
	if err := c.call(ctx, c.timeout, pb.QueueService_DescribeQueue_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	queue := &Queue{Group: group, Workers: len(answer.Workers), Settings: map[string]string{}, IsPaused: answer.IsPaused, Backlog: answer.Backlog}
	for _, one := range answer.Settings {
		queue.Settings[one.Name] = one.Value
	}
	for _, one := range answer.Partitions {
		at, age := TopicPartition{one.Topic, one.Partition}, time.Duration(one.GetOldestAgeMs())*time.Millisecond
		queue.Partitions = append(queue.Partitions, QueuePartition{
			at, one.Waiting, one.Locked, one.Retrying, one.Dead, age, one.Problem,
			one.DeadTotal, one.AcceptedTotal, one.RetriedTotal, one.ExpiredTotal, one.StartOffset == nil || one.LogEndOffset == nil,
			one.SkippedTotal, int(one.Priority), one.IsLookaheadFull,
		})
	}
	for _, one := range answer.Tenants {
		queue.Tenants = append(queue.Tenants, QueueTenant{one.Name, one.IsUnnamed, one.Waiting, one.Locked, one.Retrying})
	}
	return queue, nil
}

// PauseQueue stops the deliveries of a queue. Its workers stay connected, and running jobs go on.
func (c *Client) PauseQueue(ctx context.Context, group string) error {
	return c.configureExistingQueue(ctx, group, map[string]string{pausedSetting: "true"})
}

// ResumeQueue lets a paused queue deliver again.
func (c *Client) ResumeQueue(ctx context.Context, group string) error {
	return c.configureExistingQueue(ctx, group, nil, pausedSetting)
}

// configureExistingQueue looks the queue up first, because a misspelled id would create a new queue.
func (c *Client) configureExistingQueue(ctx context.Context, group string, set map[string]string, unset ...string) error {
	request := &pb.DescribeQueueRequest{GroupId: group, SettingsOnly: true}
	if err := c.call(ctx, c.timeout, pb.QueueService_DescribeQueue_FullMethodName, request, &pb.DescribeQueueResponse{}); err != nil {
		return err
	}
	return c.ConfigureQueue(ctx, group, set, unset...)
}
