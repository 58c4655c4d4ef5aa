package thalweg

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

const (
	// A batch stays below the 1 MiB that nginx allows for a request by default.
	batchBytes     = 512 << 10
	maxRecordBytes = 63 << 20
	// The bytes that a record and a header count beside their data.
	recordOverhead   = 64
	headerOverhead   = 16
	maxFailedBatches = 1000
	maxRequests      = 64
	// Without the option Linger, a batch waits at most this long for the requests that are under way.
	maxAdaptiveLinger = 5 * time.Millisecond
	// A number of partitions routes keys only this long after its request. Adding partitions waits as long.
	countLease = 2 * time.Second
)

// identity is a producer id and its epoch.
type identity struct {
	id    int64
	epoch int32
}

// place names a partition.
type place struct {
	topic     string
	partition int32
}

func (p place) String() string { return fmt.Sprintf("%s-%d", p.topic, p.partition) }

// lane names a queue. The delayed records of a partition have a queue and a sequence of their own.
type lane struct {
	place
	isDelayed bool
}

type outcome struct {
	offset  int64
	delayID string
	repeat  bool
	err     *Error
}

type batch struct {
	lane
	sender  *sender
	created time.Time
	// The records as fields of a RecordSet, and the end of each record.
	encoded []byte
	ends    []int
	size    int
	// The expected offset of a conditional write. Its records have one end and one outcome together.
	expected *int64
	// The number of records of a conditional write after the first one.
	further       int
	hasMessageIDs bool
	// The number of waits and callbacks, by the index of their record.
	awaited   map[int]int
	callbacks []func()
	spans     map[int]trace.Span
	// Closed when the outcomes are set, and the callbacks have run.
	done     chan struct{}
	outcomes []outcome
	// The indexes of the failures that no Wait has returned.
	unseen map[int]bool
}

// batchQueue has the batches of one lane. One goroutine writes them, one after the other.
type batchQueue struct {
	// Ends when the sender gives its batches up.
	ctx     context.Context
	waiting []*batch
	writing *batch
	// The newest batch, until the queue is idle.
	last *batch
	// Ends the linger.
	hurry    chan struct{}
	identity *identity
	sequence int32
	// Whether the next write needs a new epoch, because the broker's sequence is not known.
	isInDoubt bool
}

type topicState struct {
	id         string
	partitions int32
	lookedUpAt time.Time
	// When the answered lookup and the newest lookup began. The lease also runs while the process is frozen, so these are
	// not times of the client's clock.
	leasedAt, renewedAt time.Time
	// The partitions that have a leader, or all if none has.
	online []int32
	// The index of the one that gets the records without a key. It changes with each batch.
	sticky int
}

// sender collects records in batches, and writes each batch once.
type sender struct {
	client          *Client
	options         ProducerOptions
	transactionalID string
	// Why the options are refused.
	mistake *Error
	// Whether a batch lingers only while a request is under way.
	isAdaptive bool
	room       *semaphore.Weighted
	// Limits the requests under way, so that the batches of many partitions grow while they wait.
	requests *semaphore.Weighted

	mu         sync.Mutex
	topics     map[string]*topicState
	queues     map[lane]*batchQueue
	busyQueues int
	// The number of batches that are being written.
	inFlight int
	// The queues whose batches wait for these writes to end, if the sender is adaptive.
	lingering map[*batchQueue]bool
	// The batches with unseen failures since the last flush.
	failed   []*batch
	isClosed bool
	// The context of new queues, and what ends it with an *Error as the cause.
	writing     context.Context
	stopWriting context.CancelCauseFunc
	// Why the last attempt to write has failed.
	cause atomic.Pointer[Error]

	lookups turn
	// The last lookup that has failed. The turn guards it.
	failedLookup struct {
		topic string
		at    time.Time
		err   *Error
	}

	identityMu sync.Mutex
	identity   *identity
}

func newSender(client *Client, o ProducerOptions, transactionalID string) *sender {
	mistake := cmp.Or(checkShortest("Linger", o.Linger, shortestLinger), checkUnit("DeliveryTimeout", o.DeliveryTimeout))
	isAdaptive := o.Linger == 0
	o.Linger = max(cmp.Or(o.Linger, maxAdaptiveLinger), 0)
	o.BufferBytes = cmp.Or(o.BufferBytes, 32<<20)
	o.DeliveryTimeout = cmp.Or(o.DeliveryTimeout, 120*time.Second)
	s := &sender{
		client: client, options: o, transactionalID: transactionalID, mistake: mistake, isAdaptive: isAdaptive,
		room: semaphore.NewWeighted(int64(o.BufferBytes)), requests: semaphore.NewWeighted(maxRequests),
		topics: map[string]*topicState{}, queues: map[lane]*batchQueue{}, lingering: map[*batchQueue]bool{},
		lookups: make(turn, 1),
	}
	s.allowWriting()
	return s
}

// allowWriting gives new queues a new context. The client's context is not its parent, which would keep the sender alive.
func (s *sender) allowWriting() {
	s.writing, s.stopWriting = context.WithCancelCause(context.WithValue(context.Background(), causeKey{}, &s.cause))
}

// explain adds the reason why records are not written to the error of a wait, if there is one.
func (s *sender) explain(err error) error {
	if cause := s.cause.Load(); cause != nil {
		return fmt.Errorf("%w; the last failure: %v", err, cause)
	}
	return err
}

// lookUp gets the number of partitions. It fails if the topic does not exist. Calls at the same time share one lookup.
func (s *sender) lookUp(ctx context.Context, topic string) *Error {
	began, expired := s.client.clock.now(), time.Now().Add(-countLease)
	if !s.lookups.take(ctx) {
		return s.client.endedWithCause(ctx)
	}
	defer s.lookups.release()
	s.mu.Lock()
	known := s.topics[topic]
	isFresh := known != nil && known.lookedUpAt.After(began) && known.leasedAt.After(expired)
	s.mu.Unlock()
	if isFresh {
		return nil
	}
	if s.failedLookup.topic == topic && s.failedLookup.at.After(began) {
		return s.failedLookup.err.copy()
	}
	err := s.lookUpNow(ctx, topic, max(s.options.DeliveryTimeout-s.client.clock.since(began), time.Second))
	if err != nil && ctx.Err() == nil {
		s.failedLookup.topic, s.failedLookup.at, s.failedLookup.err = topic, s.client.clock.now(), err.copy()
	}
	return err
}

func (s *sender) lookUpNow(ctx context.Context, topic string, timeout time.Duration) *Error {
	requestedAt := time.Now()
	found, err := s.client.metadata(ctx, timeout, topic)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.topics[topic]
	if known != nil && known.leasedAt.After(requestedAt) {
		return nil
	}
	// A topic never loses partitions, so a lower number is outdated.
	if known != nil && known.id == found.TopicId && len(found.Partitions) < int(known.partitions) {
		known.lookedUpAt, known.leasedAt, known.renewedAt = s.client.clock.now(), requestedAt, requestedAt
		return nil
	}
	var all, online []int32
	for _, one := range found.Partitions {
		if all = append(all, one.Partition); one.LeaderId >= 0 {
			online = append(online, one.Partition)
		}
	}
	if online == nil {
		online = all
	}
	s.topics[topic] = &topicState{
		id: found.TopicId, partitions: int32(len(all)), online: online, sticky: rand.N(len(online)),
		lookedUpAt: s.client.clock.now(), leasedAt: requestedAt, renewedAt: requestedAt,
	}
	return nil
}

// choosePartition returns false if the topic, or the partition that the message names, is not known. It also does so if
// the message needs the lease, and that had ended when Send was called.
func (s *sender) choosePartition(topic string, message *Message, rest []Message, calledAt time.Time) (int32, bool) {
	needsLease := message.needsCount() || slices.ContainsFunc(rest, func(m Message) bool { return m.Partition == nil })
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.topics[topic]
	if known == nil || needsLease && calledAt.Sub(known.leasedAt) > countLease {
		return 0, false
	}
	if age := calledAt.Sub(known.renewedAt); age > metadataAge || needsLease && age > countLease/2 {
		known.renewedAt = calledAt
		// After a failure, the lease ends, and a Send reports the cause.
		go s.lookUpNow(s.client.ctx, topic, countLease/2)
	}
	switch {
	case message.Partition != nil:
		return *message.Partition, 0 <= *message.Partition && *message.Partition < known.partitions
	case message.Key != nil:
		return PartitionForKey(message.Key, known.partitions), true
	case message.id() != "":
		return PartitionForKey([]byte(message.id()), known.partitions), true
	default:
		return known.online[known.sticky], true
	}
}

// allGoTo tells whether each message has this partition by its own fields, or because the topic has no other one.
func (s *sender) allGoTo(at place, messages []Message) bool {
	s.mu.Lock()
	partitions := s.topics[at.topic].partitions
	s.mu.Unlock()
	return !slices.ContainsFunc(messages, func(m Message) bool {
		if m.Partition != nil {
			return *m.Partition != at.partition
		}
		return partitions > 1 && (m.Key == nil || PartitionForKey(m.Key, partitions) != at.partition)
	})
}

func (s *sender) sendAll(ctx context.Context, topic string, expected int64, messages []Message) (Delivery, error) {
	hasOptions := func(m Message) bool { return m.isDelayed() || m.DelayID != "" || m.Replace || m.ExpectedOffset != nil }
	if len(messages) == 0 || slices.ContainsFunc(messages, hasOptions) {
		return Delivery{}, invalid("SendAll needs at least one message, and none with a delay or an ExpectedOffset")
	}
	first := messages[0]
	first.ExpectedOffset = &expected
	return s.send(ctx, topic, &first, messages[1:]...)
}

// send adds a message to its batch. rest has the further messages of a conditional write.
func (s *sender) send(ctx context.Context, topic string, message *Message, rest ...Message) (Delivery, error) {
	ctx, span := s.client.startSend(ctx, topic, message, rest)
	delivery, err := s.add(ctx, topic, message, rest, span)
	if err != nil && span != nil {
		endSpan(span, err)
	}
	return delivery, err
}

func (s *sender) add(ctx context.Context, topic string, message *Message, rest []Message, span trace.Span) (Delivery, error) {
	if s.mistake != nil {
		return Delivery{}, s.mistake.copy()
	}
	added, refusal := message.delayHeaders()
	refusal = cmp.Or(refusal, checkTime("Timestamp", message.Timestamp.UnixMilli()))
	if message.ExpectedOffset != nil && *message.ExpectedOffset < 0 {
		refusal = invalid("the expected offset is negative: %d", *message.ExpectedOffset)
	}
	longestID := len(message.id())
	for _, one := range rest {
		longestID = max(longestID, len(one.id()))
		refusal = cmp.Or(refusal, checkTime("Timestamp", one.Timestamp.UnixMilli()))
	}
	if longestID > maxIDBytes {
		refusal = invalid("MessageID has %d bytes, and the limit is %d", longestID, maxIDBytes)
	}
	if refusal != nil {
		return Delivery{}, refusal
	}
	record := message.toProto(ctx)
	if added != nil {
		record.Headers = append(slices.DeleteFunc(record.Headers, isDelayHeader), added...)
	}
	length := proto.Size(record)
	size := length + recordOverhead + headerOverhead*len(record.Headers)
	var others []*pb.Record
	for _, one := range rest {
		other := one.toProto(ctx)
		others, size = append(others, other), size+proto.Size(other)+recordOverhead+headerOverhead*len(other.Headers)
	}
	if limit := min(s.options.BufferBytes, maxRecordBytes); size > limit {
		text := fmt.Sprintf("the record needs %d bytes, and this producer's limit is %d", size, limit)
		return Delivery{}, &Error{Code: "MESSAGE_TOO_LARGE", Message: text}
	}
	now, calledAt := s.client.clock.now(), time.Now()
	partition, isKnown := s.choosePartition(topic, message, rest, calledAt)
	if !isKnown {
		if err := s.lookUp(ctx, topic); err != nil {
			return Delivery{}, err
		}
		now = s.client.clock.now()
		if partition, isKnown = s.choosePartition(topic, message, rest, calledAt); !isKnown {
			return Delivery{}, &Error{Code: "UNKNOWN_PARTITION", Message: fmt.Sprintf("topic %s has no partition %d", topic, partition)}
		}
	}
	at := lane{place{topic, partition}, message.isDelayed()}
	if message.ExpectedOffset != nil && !s.allGoTo(at.place, append([]Message{*message}, rest...)) {
		return Delivery{}, invalid("an expected offset needs a partition or a key in each message, and all must lead to one partition")
	}
	if !s.room.TryAcquire(int64(size)) {
		if err := s.waitForRoom(ctx, size); err != nil {
			return Delivery{}, err
		}
		now = s.client.clock.now()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.batchFor(at, size, now, message.ExpectedOffset)
	// Close sets the flag before it looks for senders, so it flushes each record that passes here.
	if s.client.isClosed.Load() || s.isClosed {
		s.room.Release(int64(size))
		return Delivery{}, &Error{Code: "CLOSED", Message: "the producer or its client is closed"}
	}
	encoded := protowire.AppendVarint(protowire.AppendTag(b.encoded, 1, protowire.BytesType), uint64(length))
	encoded, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(encoded, record)
	if err == nil && others != nil {
		encoded, err = proto.MarshalOptions{}.MarshalAppend(encoded, &pb.RecordSet{Records: others})
		b.further = len(others)
	}
	if err != nil {
		s.room.Release(int64(size))
		return Delivery{}, &Error{Code: "INVALID_REQUEST", Message: err.Error()}
	}
	if span != nil {
		b.spans[len(b.ends)] = span
	}
	b.hasMessageIDs = b.hasMessageIDs || longestID > 0
	b.encoded, b.ends, b.size = encoded, append(b.ends, len(encoded)), b.size+size
	return Delivery{b, len(b.ends) - 1}, nil
}

func (s *sender) waitForRoom(ctx context.Context, size int) *Error {
	s.hurryAll()
	ctx, cancel := s.client.clock.withDeadline(ctx, s.client.clock.now().Add(s.options.DeliveryTimeout))
	defer cancel()
	if s.room.Acquire(ctx, int64(size)) != nil {
		err := context.Cause(ctx)
		return &Error{Code: "BUFFER_FULL", Message: "the buffer has no room: " + s.explain(err).Error(), Retriable: true, cause: err}
	}
	return nil
}

// batchFor returns a batch with room for a record. A conditional write gets a batch of its own. It needs the lock.
func (s *sender) batchFor(at lane, size int, now time.Time, expected *int64) *batch {
	q := s.queues[at]
	if q == nil {
		q = &batchQueue{ctx: s.writing, hurry: make(chan struct{}, 1)}
		s.queues[at] = q
	}
	if len(q.waiting) > 0 {
		// All records of a batch share its deadline, so an old batch takes no further ones.
		isYoung := now.Sub(q.last.created) <= s.options.Linger+s.options.DeliveryTimeout/100
		if isYoung && q.last.size+size <= batchBytes && expected == nil && q.last.expected == nil {
			return q.last
		}
		s.leaveSticky(at.place)
		q.endLinger()
	}
	if q.last == nil {
		go s.writeQueue(q)
		if s.transactionalID == "" {
			s.client.unflushed.Store(s, nil)
		}
		s.busyQueues++
	}
	q.last = &batch{lane: at, sender: s, created: now, done: make(chan struct{}), awaited: map[int]int{}, spans: map[int]trace.Span{}}
	if expected != nil {
		q.last.expected = new(*expected)
	}
	q.waiting = append(q.waiting, q.last)
	return q.last
}

func (q *batchQueue) endLinger() {
	select {
	case q.hurry <- struct{}{}:
	default:
	}
}

// A partition whose write takes longer gets no further records without a key.
const stallTime = time.Second

func (s *sender) leaveSticky(at place) {
	known := s.topics[at.topic]
	if known.online[known.sticky] != at.partition {
		return
	}
	// One step more than a round, so that it also moves on if all partitions are stalled.
	for range len(known.online) + 1 {
		known.sticky = (known.sticky + 1) % len(known.online)
		q := s.queues[lane{place: place{at.topic, known.online[known.sticky]}}]
		if q == nil || q.writing == nil || s.client.clock.since(q.writing.created) < s.options.Linger+stallTime {
			return
		}
	}
}

// writeQueue runs until the queue is empty.
func (s *sender) writeQueue(q *batchQueue) {
	for isEmpty := false; !isEmpty; {
		s.mu.Lock()
		b := q.waiting[0]
		isIdle := s.isAdaptive && s.inFlight == 0
		lingers := len(q.waiting) == 1 && b.expected == nil && !isIdle
		if lingers && s.isAdaptive {
			s.lingering[q] = true
		}
		s.mu.Unlock()
		if lingers {
			select {
			case <-q.hurry:
			case <-q.ctx.Done():
			case <-time.After(s.options.Linger - s.client.clock.since(b.created)):
			}
		}
		hasTurn := s.requests.TryAcquire(1)
		if !hasTurn {
			ctx, cancel := s.client.clock.withDeadline(q.ctx, b.created.Add(s.options.DeliveryTimeout))
			// After the deadline, the write below fails without a request.
			hasTurn = s.requests.Acquire(ctx, 1) == nil
			cancel()
		}
		s.mu.Lock()
		q.waiting, q.writing = slices.Delete(q.waiting, 0, 1), b
		s.leaveSticky(b.place)
		s.inFlight++
		s.mu.Unlock()

		outcomes := make([]outcome, len(b.ends))
		s.write(q, b, outcomes, 0, len(b.ends))
		b.encoded, b.ends = nil, nil
		if hasTurn {
			s.requests.Release(1)
		}
		// Before the outcomes are told, so that the caller's next message finds the producer idle.
		s.endWrite()
		s.finish(b, outcomes)

		s.mu.Lock()
		q.writing = nil
		if isEmpty = len(q.waiting) == 0; isEmpty {
			q.last = nil
			s.busyQueues--
			s.dropSeen(nil)
		}
		close(b.done)
		s.mu.Unlock()
	}
}

// endWrite notes the end of a write. After the last one, the batches that wait for that are sent.
func (s *sender) endWrite() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight--; s.inFlight > 0 {
		return
	}
	for q := range s.lingering {
		if len(q.waiting) > 0 {
			q.endLinger()
		}
	}
	clear(s.lingering)
}

// finish gives a batch its outcomes, and reports them.
func (s *sender) finish(b *batch, outcomes []outcome) {
	s.room.Release(int64(b.size))
	var failure *Error
	unawaited := 0
	s.mu.Lock()
	b.outcomes, b.unseen = outcomes, map[int]bool{}
	for at, one := range outcomes {
		if one.err != nil {
			if b.unseen[at] = true; b.awaited[at] == 0 {
				unawaited, failure = unawaited+1, one.err
			}
		}
	}
	if len(b.unseen) > 0 && len(s.failed) < maxFailedBatches {
		s.failed = append(s.failed, b)
	}
	s.mu.Unlock()
	// A conflict is a usual answer, and the caller may ask for it later. Otherwise flush returns it.
	if unawaited > 0 && s.transactionalID == "" && !failure.is("OFFSET_CONFLICT") {
		s.client.failures.add(unawaited, b.topic, failure)
	}
	for at, span := range b.spans {
		if outcomes[at].err == nil {
			span.SetAttributes(Position{Partition: b.partition, Offset: outcomes[at].offset}.attributes()...)
		}
		endSpan(span, outcomes[at].err.orNil())
	}
	for _, callback := range b.callbacks {
		callback()
	}
	b.spans, b.callbacks = nil, nil
}

// write writes some records of a batch. If the broker refuses one of them, it writes each half, so that the record
// fails alone.
func (s *sender) write(q *batchQueue, b *batch, outcomes []outcome, from, to int) {
	if from == to {
		return
	}
	err := s.writeOnce(q, b, outcomes, from, to)
	if reason, ok := context.Cause(q.ctx).(*Error); ok && err != nil {
		err = &Error{Code: reason.Code, Message: reason.Message, MaybeWritten: err.MaybeWritten}
	}
	if err.is("INVALID_RECORD", "MESSAGE_TOO_LARGE", "INVALID_TIMESTAMP", "INVALID_REQUEST", "POLICY_VIOLATION") && !err.MaybeWritten && to-from > 1 {
		s.write(q, b, outcomes, from, (from+to)/2)
		s.write(q, b, outcomes, (from+to)/2, to)
		return
	}
	for at := from; at < to; at++ {
		outcomes[at].err = err
	}
}

func (s *sender) writeOnce(q *batchQueue, b *batch, outcomes []outcome, from, to int) *Error {
	deadline := b.created.Add(s.options.DeliveryTimeout)
	if s.client.clock.now().After(deadline) || q.ctx.Err() != nil {
		text := s.explain(fmt.Errorf("earlier records took %v", s.options.DeliveryTimeout)).Error()
		return &Error{Code: "REQUEST_TIMED_OUT", Message: text, Retriable: true}
	}
	if q.identity == nil || q.isInDoubt {
		next, err := s.nextIdentity(q, deadline)
		if err != nil {
			return err
		}
		q.identity, q.sequence, q.isInDoubt = next, 0, false
	}
	start, records := 0, &pb.RecordSet{}
	if from > 0 {
		start = b.ends[from-1]
	}
	// The encoder copies unknown fields as they are.
	records.ProtoReflect().SetUnknown(b.encoded[start:b.ends[to-1]])
	request := &pb.ProduceRequest{
		Topic: b.topic, Partition: &b.partition, Payload: &pb.ProduceRequest_Records{Records: records},
		Producer:        &pb.ProducerSequence{ProducerId: q.identity.id, ProducerEpoch: q.identity.epoch, Sequence: q.sequence},
		TransactionalId: s.transactionalID, ExpectedOffset: b.expected, PositionsOptional: true,
	}
	if b.isDelayed {
		request.Delay = &pb.Delay{}
	}
	if b.isDelayed || b.expected != nil || b.hasMessageIDs {
		// A broker that would ignore these options refuses this routing.
		request.Routing = pb.Routing_ROUTING_ANY_RECENT_BROKER
	}
	var answer pb.ProduceResponse
	err := s.client.call(q.ctx, -s.client.clock.since(deadline), pb.ProducerService_Produce_FullMethodName, request, &answer)
	if err != nil && !err.is("DUPLICATE_SEQUENCE") {
		// With these codes, the broker has forgotten the sequence, for example after a quiet week.
		isLost := err.is("UNKNOWN_PRODUCER_ID", "OUT_OF_ORDER_SEQUENCE", "INVALID_PRODUCER_EPOCH")
		q.isInDoubt = s.transactionalID == "" && (isLost || err.MaybeWritten)
		if q.isInDoubt && !err.MaybeWritten && q.sequence > 0 {
			return s.writeOnce(q, b, outcomes, from, to)
		}
		if err.is("OFFSET_CONFLICT") {
			if err.MaybeWritten && err.MayFitLater {
				text := "an attempt without an answer may still be written. The last one: " + err.Message
				return &Error{Code: "WRITE_INTERRUPTED", Message: text, Retriable: true, MaybeWritten: true}
			}
			// The broker would have recognised an earlier attempt that it has written.
			err.MaybeWritten = false
		}
		return err
	}
	for at := range to - from {
		switch {
		case at < len(answer.Positions):
			outcomes[from+at].offset = answer.Positions[at].Offset
			outcomes[from+at].repeat = answer.Positions[at].Repeat
		case len(answer.Results) > 0:
			outcomes[from+at].offset = answer.Results[0].BaseOffset + int64(at)
		default:
			outcomes[from+at].offset = -1
		}
		if at < len(answer.DelayIds) {
			outcomes[from+at].delayID = answer.DelayIds[at]
		}
	}
	q.sequence = (q.sequence + int32(to-from+b.further)) & 0x7fffffff
	s.cause.Store(nil)
	return nil
}

// nextIdentity begins a partition with the producer's identity. Later, a higher epoch makes the broker refuse late requests.
func (s *sender) nextIdentity(q *batchQueue, deadline time.Time) (next *identity, err *Error) {
	if q.identity != nil {
		return s.initProducer(q.ctx, -s.client.clock.since(deadline), q.identity, nil)
	}
	s.identityMu.Lock()
	defer s.identityMu.Unlock()
	if s.identity == nil {
		s.identity, err = s.initProducer(q.ctx, -s.client.clock.since(deadline), nil, nil)
	}
	return s.identity, err
}

// initProducer gets a new identity, or the one after current.
func (s *sender) initProducer(ctx context.Context, timeout time.Duration, current *identity, transactionMs *uint32) (*identity, *Error) {
	request := &pb.InitProducerRequest{TransactionalId: s.transactionalID, TransactionTimeoutMs: transactionMs}
	if current != nil {
		request.ProducerId, request.ProducerEpoch = &current.id, &current.epoch
	}
	var answer pb.InitProducerResponse
	if err := s.client.call(ctx, timeout, pb.ProducerService_InitProducer_FullMethodName, request, &answer); err != nil {
		err.MaybeWritten = false
		return nil, err
	}
	return &identity{answer.ProducerId, answer.ProducerEpoch}, nil
}

// beginTransaction starts all sequences at 0. No batch may be unfinished.
func (s *sender) beginTransaction(next *identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.identity, s.failed = next, nil
	clear(s.queues)
	s.stopWriting(nil)
	s.allowWriting()
}

// forgetFailure notes that the application knows a failure. In a transaction it must still prevent the commit.
func (s *sender) forgetFailure(b *batch, index int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.transactionalID == "" {
		if delete(b.unseen, index); len(b.unseen) == 0 {
			s.dropSeen([]*batch{b})
		}
	}
}

// dropSeen takes batches off the list of failed ones. The client forgets a sender that needs no flush. It needs the lock.
func (s *sender) dropSeen(seen []*batch) {
	s.failed = slices.DeleteFunc(s.failed, func(b *batch) bool { return slices.Contains(seen, b) })
	if s.busyQueues == 0 && len(s.failed) == 0 {
		s.client.unflushed.Delete(s)
	}
}

// hurryAll ends the linger of all batches. It returns the failed and the unfinished ones.
func (s *sender) hurryAll() []*batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	batches := slices.Clone(s.failed)
	for _, q := range s.queues {
		if q.writing != nil {
			batches = append(batches, q.writing)
		}
		if len(q.waiting) > 0 {
			q.endLinger()
			batches = append(batches, q.waiting...)
		}
	}
	return batches
}

// hurryTopic ends the linger of a topic's batches. It returns the last unfinished batch of each of the topic's queues.
func (s *sender) hurryTopic(topic string) (batches []*batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for at, q := range s.queues {
		if at.topic == topic && q.last != nil && q.last.outcomes == nil {
			q.endLinger()
			batches = append(batches, q.last)
		}
	}
	return batches
}

// flush returns the first unseen failure of its batches, also if another flush has returned it meanwhile.
func (s *sender) flush(ctx context.Context) error {
	batches := s.hurryAll()
	for _, b := range batches {
		select {
		case <-b.done:
		case <-ctx.Done():
			return s.explain(ctx.Err())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropSeen(batches)
	for _, b := range batches {
		if len(b.unseen) > 0 {
			return b.outcomes[slices.Min(slices.Collect(maps.Keys(b.unseen)))].err
		}
	}
	return nil
}

// giveUp lets all unfinished messages fail, and waits until they have. That needs no answer of a broker.
func (s *sender) giveUp(reason *Error) {
	s.mu.Lock()
	s.stopWriting(reason)
	s.mu.Unlock()
	for _, b := range s.hurryAll() {
		<-b.done
	}
}

// close refuses further messages, and flushes. The messages that are left when the context ends fail.
func (s *sender) close(ctx context.Context) error {
	s.mu.Lock()
	s.isClosed = true
	s.mu.Unlock()
	err := s.flush(ctx)
	s.giveUp(&Error{Code: "CLOSED", Message: s.explain(errors.New("the producer was closed before the acknowledgement")).Error()})
	return err
}
