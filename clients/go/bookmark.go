package thalweg

import (
	"fmt"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

// Bookmark is where a read without a group resumes. Begin with the zero value: the read fills it. It can be stored as
// JSON. During a read, use it only in the loop's goroutine.
type Bookmark struct {
	// TopicID is the [Topic.ID].
	TopicID string `json:"topic_id,omitempty"`
	// Offsets has the next offset of each partition. A partition that was added later starts at 0.
	Offsets map[int32]int64 `json:"offsets,omitempty"`
	// Epochs has the leader epoch of each offset. It shows whether other records have replaced those that were read.
	Epochs map[int32]int32 `json:"epochs,omitempty"`
}

func (b *Bookmark) isEmpty() bool {
	return b == nil || (b.TopicID == "" && len(b.Offsets) == 0)
}

// check refuses a bookmark that does not belong to the topic.
func (b *Bookmark) check(topic *pb.Topic) *Error {
	if b.isEmpty() {
		return nil
	}
	if b.TopicID != topic.TopicId {
		text := "the bookmark is not from the present topic " + topic.Name + ", which may have been created again; start with a new one"
		return &Error{Code: "OFFSET_OUT_OF_RANGE", Message: text}
	}
	for index := range b.Offsets {
		if index < 0 || int(index) >= len(topic.Partitions) {
			return &Error{Code: "UNKNOWN_PARTITION", Message: fmt.Sprintf("the bookmark names %s-%d, which does not exist", topic.Name, index)}
		}
	}
	return nil
}

// complete adds the partitions that the bookmark lacks, with their present epochs, and gives its epochs to the positions.
func (b *Bookmark) complete(topicID string, positions []*pb.FetchPartition, present map[int32]int32) {
	b.TopicID = topicID
	if b.Offsets == nil {
		b.Offsets = map[int32]int64{}
	}
	if b.Epochs == nil {
		b.Epochs = map[int32]int32{}
	}
	for _, position := range positions {
		index := position.Partition
		if _, isStored := b.Epochs[index]; !isStored {
			b.Epochs[index] = present[index]
		}
		b.Offsets[index] = position.Offset
		position.LastLeaderEpoch = new(b.Epochs[index])
	}
}

// advance moves the bookmark past the first count records of a chunk, and the offsets without records that follow.
func (b *Bookmark) advance(chunk fetched, count int) {
	if chunk.next == chunk.first {
		return
	}
	next := chunk.next
	if count < len(chunk.records) {
		next = chunk.records[count].Offset
	}
	b.Offsets[chunk.partition] = next
	b.Epochs[chunk.partition] = chunk.epoch
}
