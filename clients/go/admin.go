package thalweg

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

// A topic that was created through another broker can be unknown for a moment.
const newTopicTime = 2 * time.Second

// How long to look for a broker with current metadata. It is a small part of a producer's lease.
const otherBrokersTime = 500 * time.Millisecond

// TopicOptions are the options of a new topic. Zero values mean the cluster's defaults.
type TopicOptions struct {
	Partitions        int32
	ReplicationFactor int32
	// Configs are settings such as "retention.ms".
	Configs map[string]string
	// ExistOK accepts a topic that exists already, and leaves it as it is.
	ExistOK bool
}

// Topic is the description of a topic.
type Topic struct {
	Name string
	// ID differs from the id of each earlier topic with this name.
	ID         string
	Partitions []Partition
	// Configs are the settings that differ from their defaults.
	Configs map[string]string
}

// Partition has the brokers of a partition, by their ids.
type Partition struct {
	Index int32
	// Leader is -1 if there is none.
	Leader         int32
	Replicas       []int32
	InSyncReplicas []int32
}

// CreateTopic creates a topic. The options may be nil.
func (c *Client) CreateTopic(ctx context.Context, name string, options *TopicOptions) error {
	o := orZero(options)
	// The request id lets the broker recognise a retry.
	topic := &pb.NewTopic{Name: name, Configs: o.Configs, RequestId: rand.Text()}
	if o.Partitions != 0 {
		topic.Partitions = &o.Partitions
	}
	if o.ReplicationFactor != 0 {
		topic.ReplicationFactor = &o.ReplicationFactor
	}
	request := &pb.CreateTopicsRequest{Topics: []*pb.NewTopic{topic}}
	err := c.call(ctx, c.timeout, pb.AdminService_CreateTopics_FullMethodName, request, &pb.CreateTopicsResponse{})
	if o.ExistOK && err.is("TOPIC_ALREADY_EXISTS") {
		return nil
	}
	return err.orNil()
}

// ListTopics returns the names of all topics that are not internal, in order.
func (c *Client) ListTopics(ctx context.Context) ([]string, error) {
	var names []string
	for request := (&pb.ListTopicsRequest{}); ; {
		var page pb.ListTopicsResponse
		if err := c.call(ctx, c.timeout, pb.AdminService_ListTopics_FullMethodName, request, &page); err != nil {
			return nil, err
		}
		for _, topic := range page.Topics {
			names = append(names, topic.Name)
		}
		if request.PageToken = page.NextPageToken; request.PageToken == "" {
			return names, nil
		}
	}
}

// DescribeTopic returns the partitions and the settings of a topic.
func (c *Client) DescribeTopic(ctx context.Context, name string) (*Topic, error) {
	var answer pb.DescribeTopicsResponse
	request := &pb.DescribeTopicsRequest{Names: []string{name}}
	if err := c.call(ctx, c.timeout, pb.AdminService_DescribeTopics_FullMethodName, request, &answer); err != nil {
		return nil, err
	}
	found, err := onlyTopic(answer.Results)
	if err != nil {
		return nil, err
	}
	topic := &Topic{Name: found.Name, ID: found.TopicId, Configs: found.Configs}
	for _, one := range found.Partitions {
		topic.Partitions = append(topic.Partitions, Partition{one.Partition, one.LeaderId, one.Replicas, one.Isr})
	}
	return topic, nil
}

// DeleteTopic deletes a topic. By default, the cluster keeps its data for a day.
func (c *Client) DeleteTopic(ctx context.Context, name string) error {
	request := &pb.DeleteTopicsRequest{Names: []string{name}}
	err := c.call(ctx, c.timeout, pb.AdminService_DeleteTopics_FullMethodName, request, &pb.DeleteTopicsResponse{})
	// An attempt without an answer may have deleted the topic.
	if err.is("UNKNOWN_TOPIC") && err.MaybeWritten {
		return nil
	}
	return err.orNil()
}

// GrowTopic adds partitions until the topic has this many. Keys then go to other partitions than before. So it fails with
// FORCE_REQUIRED if the topic may hold records that depend on their key's partition.
func (c *Client) GrowTopic(ctx context.Context, name string, partitions int32) error {
	return c.growTopic(ctx, name, partitions, false)
}

// ForceGrowTopic is like [Client.GrowTopic], but accepts that this breaks the order of keys, deduplication, conditional
// writes and tombstones for the topic's records.
func (c *Client) ForceGrowTopic(ctx context.Context, name string, partitions int32) error {
	return c.growTopic(ctx, name, partitions, true)
}

func (c *Client) growTopic(ctx context.Context, name string, partitions int32, force bool) error {
	request := &pb.CreatePartitionsRequest{Topic: name, TotalPartitions: partitions, Force: force}
	err := c.call(ctx, c.timeout, pb.AdminService_CreatePartitions_FullMethodName, request, &pb.CreatePartitionsResponse{})
	if err.is("INVALID_PARTITIONS") {
		if topic, _ := c.DescribeTopic(ctx, name); topic != nil && len(topic.Partitions) == int(partitions) {
			return nil
		}
	}
	return err.orNil()
}

// TopicConfigs returns all settings of a topic, also those that have their defaults.
func (c *Client) TopicConfigs(ctx context.Context, name string) (map[string]string, error) {
	var answer pb.DescribeConfigsResponse
	if err := c.call(ctx, c.timeout, pb.AdminService_DescribeConfigs_FullMethodName, &pb.DescribeConfigsRequest{Topic: name}, &answer); err != nil {
		return nil, err
	}
	configs := map[string]string{}
	for _, entry := range answer.Configs {
		configs[entry.Name] = entry.Value
	}
	return configs, nil
}

// ConfigureTopic sets some settings of a topic, and brings the defaults of others back.
func (c *Client) ConfigureTopic(ctx context.Context, name string, set map[string]string, unset ...string) error {
	request := &pb.AlterConfigsRequest{Topic: name, Set: set, Unset: unset}
	return c.call(ctx, c.timeout, pb.AdminService_AlterConfigs_FullMethodName, request, &pb.AlterConfigsResponse{}).orNil()
}

// PartitionLag tells how far a group has read one partition. A number that is not known is nil.
type PartitionLag struct {
	TopicPartition
	// Committed is the next offset to read.
	Committed, End, Lag *int64
}

// GroupLag returns how far a group has read each of its partitions.
func (c *Client) GroupLag(ctx context.Context, group string) (lags []PartitionLag, _ error) {
	described, err := c.describeGroup(ctx, group)
	for _, one := range described.GetPartitions() {
		lags = append(lags, PartitionLag{TopicPartition{one.Topic, one.Partition}, one.CommittedOffset, one.LogEndOffset, one.Lag})
	}
	return lags, err.orNil()
}

func (c *Client) describeGroup(ctx context.Context, group string) (described *pb.GroupDescription, err *Error) {
	var answer pb.DescribeGroupsResponse
	err = c.call(ctx, c.timeout, pb.GroupService_DescribeGroups_FullMethodName, &pb.DescribeGroupsRequest{GroupIds: []string{group}}, &answer)
	for _, result := range answer.Groups {
		described, err = result.Group, cmp.Or(err, fromField(result.Error))
	}
	return described, err
}

// ResetGroup moves a group without members in these partitions of a topic, or else in all. The zero [Start] is the earliest.
func (c *Client) ResetGroup(ctx context.Context, group, topic string, to Start, partitions ...int32) error {
	if err := to.check(); err != nil {
		return err
	}
	position := &pb.ListOffsetsPartition{Spec: cmp.Or(to.spec, pb.OffsetSpec_OFFSET_SPEC_EARLIEST), TimestampMs: to.value}
	request := &pb.ResetOffsetsRequest{
		GroupId: group, Topics: []*pb.TopicPartitions{{Topic: topic, Partitions: partitions}},
		To: &pb.ResetOffsetsRequest_Position{Position: position},
	}
	if to.isOffset {
		request.To = &pb.ResetOffsetsRequest_Offset{Offset: to.value}
		if err := c.checkWithinLogs(ctx, request); err != nil {
			return err
		}
	}
	var answer pb.ResetOffsetsResponse
	err := c.call(ctx, c.timeout, pb.GroupService_ResetOffsets_FullMethodName, request, &answer)
	for _, result := range answer.Results {
		err = cmp.Or(err, fromField(result.Error))
	}
	return err.orNil()
}

// checkWithinLogs refuses an offset after the end of a partition. The group would skip all records that it has not read.
func (c *Client) checkWithinLogs(ctx context.Context, reset *pb.ResetOffsetsRequest) *Error {
	trial := &pb.ResetOffsetsRequest{GroupId: reset.GroupId, Topics: reset.Topics, To: reset.To, DryRun: true}
	var answer pb.ResetOffsetsResponse
	err := c.call(ctx, c.timeout, pb.GroupService_ResetOffsets_FullMethodName, trial, &answer)
	for _, one := range answer.Results {
		if one.Error == nil && one.After < reset.GetOffset() {
			text := fmt.Sprintf("%s-%d ends at %d, before %d", one.Topic, one.Partition, one.After, reset.GetOffset())
			return &Error{Code: "OFFSET_OUT_OF_RANGE", Message: text}
		}
	}
	return err
}

// metadata returns what the broker knows about a topic. It needs no right to administer, and no controller.
func (c *Client) metadata(ctx context.Context, timeout time.Duration, name string) (*pb.Topic, *Error) {
	request := &pb.MetadataRequest{Topics: []string{name}}
	for began := c.clock.now(); ; {
		answer := &pb.MetadataResponse{}
		if err := c.call(ctx, timeout, pb.ClusterService_Metadata_FullMethodName, request, answer); err != nil {
			err.MaybeWritten = false
			return nil, err
		}
		if answer.MaybeOutdated {
			answer = c.bestMetadata(ctx, request, answer)
		}
		topic, err := onlyTopic(answer.Topics)
		if err == nil || !err.Retriable || c.clock.since(began) > newTopicTime || !sleep(ctx, 100*time.Millisecond) {
			return topic, err
		}
	}
}

// bestMetadata asks the other addresses after an answer that may be outdated, and moves to the one with the best answer.
// The first answer stands if none is better, because an outage of the controllers must not stop writes.
func (c *Client) bestMetadata(ctx context.Context, request *pb.MetadataRequest, best *pb.MetadataResponse) *pb.MetadataResponse {
	ctx, cancel := context.WithTimeout(withItemErrors(ctx), otherBrokersTime)
	defer cancel()
	ctx, err := c.authorize(ctx)
	if err != nil {
		return best
	}
	// Behind a load balancer, the brokers' own addresses may be closed.
	withBrokers := c.current.Load().release != nil
	c.moveToBest(ctx, otherBrokersTime, c.candidates(withBrokers)[1:], request, func(answers []linkAnswer) (chosen *link) {
		for _, answer := range answers {
			if isBetter(answer.MetadataResponse, best) {
				best, chosen = answer.MetadataResponse, answer.link
			}
		}
		return chosen
	})
	return best
}

func isBetter(one, other *pb.MetadataResponse) bool {
	if one.MaybeOutdated != other.MaybeOutdated {
		return other.MaybeOutdated
	}
	return one.Version > other.Version
}

func onlyTopic(results []*pb.DescribeTopicResult) (*pb.Topic, *Error) {
	if len(results) != 1 {
		return nil, &Error{Code: "INTERNAL", Message: "the answer does not describe one topic"}
	}
	return results[0].Topic, fromField(results[0].Error)
}
