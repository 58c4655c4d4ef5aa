package thalweg

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"go.opentelemetry.io/otel/propagation"
)

const messageIDHeader = "thalweg-message-id"

// Header is a header of a record. A nil value is null.
type Header struct {
	Key   string
	Value []byte
}

// Message is a record to write. A nil key or value is null, which differs from an empty one.
type Message struct {
	// Key chooses the partition: messages with the same key go to the same one.
	Key     []byte
	Value   []byte
	Headers []Header
	// Partition replaces the choice by the key.
	Partition *int32
	// Timestamp defaults to the time at which the broker gets the message.
	Timestamp time.Time
	// Delay is how long the cluster keeps the message before it appears in the topic. At most 366 days. With 0, the
	// message is not delayed. Set at most one of Delay, DeliverAt and ExpectedOffset.
	Delay time.Duration
	// DeliverAt is when the message appears in the topic. A time in the past means at once.
	DeliverAt time.Time
	// DelayID is the id for [Client.CancelDelayed], of at most 249 bytes. Messages may share it. Default: a new id.
	DelayID string
	// Replace lets the delayed message replace the waiting records that have its Key and its id. Not in a transaction.
	Replace bool
	// ExpectedOffset is where the partition must end: the offset after its last record. Otherwise the message fails with
	// OFFSET_CONFLICT and [Error.EndOffset]. It needs a key, a partition, or a topic with one partition.
	ExpectedOffset *int64
	// MessageID deduplicates the message: a repeat within the topic's dedup.window.ms is not stored. At most 249 bytes.
	// Without a Key or a Partition, the id chooses the partition.
	MessageID string
}

// Position is the place of a written record.
type Position struct {
	Partition int32
	// Offset is -1 if the record is delayed, or if the broker recognised a retry but forgot its offset.
	Offset int64
	// DelayID is the id of a delayed record.
	DelayID string
	// Repeat tells that the record was not stored because of its MessageID. Offset is then that of the first record.
	Repeat bool
}

// TopicPartition is a partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// Record is a record that was read. A nil key or value is null.
type Record struct {
	Topic     string
	Partition int32
	Offset    int64
	Timestamp time.Time
	Key       []byte
	Value     []byte
	Headers   []Header
}

// Header returns the value of the last header with this key, or nil.
func (r *Record) Header(key string) []byte {
	for _, header := range slices.Backward(r.Headers) {
		if header.Key == key {
			return header.Value
		}
	}
	return nil
}

// TraceContext adds the OpenTelemetry context in which the record was sent to ctx. Handlers continue it, or link to it.
func (r *Record) TraceContext(ctx context.Context) context.Context {
	if len(r.Headers) == 0 {
		return ctx
	}
	carrier := propagation.MapCarrier{}
	for _, header := range r.Headers {
		carrier[header.Key] = string(header.Value)
	}
	return propagator().Extract(ctx, carrier)
}

// id returns the message id, which may also be given as a header. It is empty if there is none.
func (m *Message) id() string {
	if m.MessageID != "" {
		return m.MessageID
	}
	return string((&Record{Headers: m.Headers}).Header(messageIDHeader))
}

// needsCount tells whether the number of partitions decides where the message must go.
func (m *Message) needsCount() bool {
	return m.Partition == nil && (m.Key != nil || m.ExpectedOffset != nil || m.id() != "")
}

// toProto converts the message, and adds the headers of the OpenTelemetry context in ctx that it lacks.
func (m *Message) toProto(ctx context.Context) *pb.Record {
	record := &pb.Record{Key: m.Key, Value: m.Value}
	if !m.Timestamp.IsZero() {
		record.TimestampMs = new(m.Timestamp.UnixMilli())
	}
	carrier := propagation.MapCarrier{}
	propagator().Inject(ctx, carrier)
	for _, header := range m.Headers {
		record.Headers = append(record.Headers, &pb.Header{Key: header.Key, Value: header.Value})
		delete(carrier, header.Key)
		if header.Key == "traceparent" {
			// It describes another span.
			delete(carrier, "tracestate")
		}
	}
	if m.MessageID != "" {
		record.Headers = append(record.Headers, &pb.Header{Key: messageIDHeader, Value: []byte(m.MessageID)})
	}
	for key, value := range carrier {
		record.Headers = append(record.Headers, &pb.Header{Key: key, Value: []byte(value)})
	}
	return record
}

func decode(data *pb.PartitionData) []Record {
	return decodeRecords(data.Topic, data.Partition, data.GetRecords().GetRecords())
}

func decodeRecords(topic string, partition int32, encoded []*pb.Record) []Record {
	records := make([]Record, len(encoded))
	for at, one := range encoded {
		records[at] = Record{topic, partition, one.Offset, time.UnixMilli(one.GetTimestampMs()), one.Key, one.Value, nil}
		for _, header := range one.Headers {
			records[at].Headers = append(records[at].Headers, Header{header.Key, header.Value})
		}
	}
	return records
}

func isolation(readUncommitted bool) pb.IsolationLevel {
	if readUncommitted {
		return pb.IsolationLevel_ISOLATION_LEVEL_READ_UNCOMMITTED
	}
	return pb.IsolationLevel_ISOLATION_LEVEL_READ_COMMITTED
}

// PartitionForKey returns the partition of a key. It is the same as in all other clients of Thalweg, and in Kafka's Java
// client.
func PartitionForKey(key []byte, partitions int32) int32 {
	// This is the 32-bit murmur2 hash.
	const factor = 0x5bd1e995
	h := 0x9747b28c ^ uint32(len(key))
	for ; len(key) >= 4; key = key[4:] {
		k := binary.LittleEndian.Uint32(key) * factor
		h = h*factor ^ (k^k>>24)*factor
	}
	if len(key) > 0 {
		for at, b := range key {
			h ^= uint32(b) << (8 * at)
		}
		h *= factor
	}
	h = (h ^ h>>13) * factor
	return int32((h^h>>15)&0x7fffffff) % partitions
}
