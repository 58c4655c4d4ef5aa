package thalweg

import (
	"context"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const filterSetting = "share.filter"

// FilterStart is the offset from which a new filter applies in one partition.
type FilterStart struct {
	TopicPartition
	Offset int64
}

// SetQueueFilter lets a queue skip the records that fail a filter, and creates the queue if necessary. An empty filter
// removes it. It returns the offsets from which the filter applies. In other partitions, it applies to all records.
func (c *Client) SetQueueFilter(ctx context.Context, group, filter string) ([]FilterStart, error) {
	request := &pb.ConfigureQueueRequest{GroupId: group, Set: map[string]string{filterSetting: filter}}
	var answer pb.ConfigureQueueResponse
	if err := c.call(ctx, c.timeout, pb.QueueService_ConfigureQueue_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	var starts []FilterStart
	for _, one := range answer.FilterStarts {
		starts = append(starts, FilterStart{TopicPartition{one.Topic, one.Partition}, one.Offset})
	}
	return starts, nil
}

// SetGroupFilter lets a group without members skip the records that fail a filter, and creates the group if necessary.
// An empty filter removes it. It returns the committed offsets, from which the filter applies.
func (c *Client) SetGroupFilter(ctx context.Context, group, filter string) ([]FilterStart, error) {
	request := &pb.ConfigureGroupRequest{GroupId: group, Filter: &filter}
	var answer pb.ConfigureGroupResponse
	if err := c.call(ctx, c.timeout, pb.GroupService_ConfigureGroup_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	var starts []FilterStart
	for _, one := range answer.Offsets {
		starts = append(starts, FilterStart{TopicPartition{one.Topic, one.Partition}, one.Offset})
	}
	return starts, nil
}

// GroupFilter returns the filter of a group. It is empty if the group has none.
func (c *Client) GroupFilter(ctx context.Context, group string) (string, error) {
	described, err := c.describeGroup(ctx, group)
	return described.GetFilter(), err.orNil()
}
