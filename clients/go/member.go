package thalweg

import (
	"bytes"
	"log/slog"
	"slices"
	"time"

	pb "github.com/thalweg-dev/thalweg/clients/go/thalwegv1"
)

const (
	// The most bytes of records that are queued or on their way.
	bufferBytes = 16 << 20
	// The most bytes that are on their way. A partition that is paused can still get so many.
	windowBytes = 2 << 20
	// The bytes of credit that a record costs beside its data.
	recordCredit = 24
)

// chunk has the records of one event that are not taken yet.
type chunk struct {
	records     []Record
	nextOffset  int64
	leaderEpoch int32
	size        int
}

// partitionState is a partition that the member has, or had on an earlier stream.
type partitionState struct {
	place
	topicID []byte
	// The offset after the last finished record, and the leader epoch that belongs to it.
	done        int64
	leaderEpoch int32
	committed   int64
	chunks      []chunk
	queuedBytes int
	job         *job
	// Increases when earlier jobs must no longer move done.
	generation                   int
	isReading, isPaused, isReady bool
	// Whether the broker may send finished records again, because the partition was assigned again.
	isResumed bool
}

// job has records that the application has. A partition has one job at a time.
type job struct {
	partition   *partitionState
	records     []Record
	nextOffset  int64
	leaderEpoch int32
	generation  int
	memberEpoch int32
	firstSeen   time.Time
}

// pendingOffset is an offset to commit, with its partition and the partition's generation.
type pendingOffset struct {
	partition  *partitionState
	generation int
	offset     *pb.OffsetToCommit
}

// member turns the events of Subscribe streams into jobs. It does no I/O, and has no lock.
type member struct {
	log *slog.Logger
	// Whether transactions commit the offsets.
	isTransactional bool
	epoch           int32
	partitions      map[place]*partitionState
	ready           []*partitionState
	revocations     map[uint64][]*partitionState
	missingTopics   []string
	// Nil without a stream.
	send                         func(*pb.SubscribeRequest)
	credit, queuedBytes, reading int
}

func newMember(log *slog.Logger, isTransactional bool) member {
	return member{
		log: log, isTransactional: isTransactional,
		partitions: map[place]*partitionState{}, revocations: map[uint64][]*partitionState{},
	}
}

// connect begins to use a new stream.
func (m *member) connect(send func(*pb.SubscribeRequest)) {
	m.send, m.credit = send, 0
	m.grant()
}

// disconnect drops the queued records. Running jobs go on, and their offsets can still be committed.
func (m *member) disconnect() {
	m.send = nil
	clear(m.revocations)
	for _, p := range m.partitions {
		m.stopReading(p)
	}
}

func (m *member) handle(response *pb.SubscribeResponse) {
	switch event := response.Event.(type) {
	case *pb.SubscribeResponse_Records:
		m.receive(event.Records)
	case *pb.SubscribeResponse_Assigned:
		m.epoch = event.Assigned.MemberEpoch
		var assigned []*partitionState
		for _, one := range event.Assigned.Partitions {
			assigned = append(assigned, m.assign(one))
		}
		m.log.Info("thalweg: assigned", "partitions", names(assigned))
	case *pb.SubscribeResponse_Revoke:
		revoked := m.takeAway(event.Revoke.Partitions)
		m.revocations[event.Revoke.RevocationId] = revoked
		m.log.Info("thalweg: revoked", "partitions", names(revoked))
	case *pb.SubscribeResponse_Lost:
		m.log.Warn("thalweg: lost", "partitions", names(m.takeAway(event.Lost.Partitions)), "cause", event.Lost.Error.GetMessage())
	case *pb.SubscribeResponse_Heartbeat:
		for _, gap := range event.Heartbeat.Skipped {
			warnSkipped(m.log, place{gap.Topic, gap.Partition}, gap.FirstOffset, gap.NextOffset)
		}
		if missing := event.Heartbeat.MissingTopics; len(missing) > 0 && !slices.Equal(missing, m.missingTopics) {
			m.log.Warn("thalweg: waiting for topics that do not exist", "topics", missing)
		}
		m.missingTopics = event.Heartbeat.MissingTopics
	}
}

func warnSkipped(log *slog.Logger, at place, first, next int64) {
	log.Warn("thalweg: records were deleted before they were read", "partition", at.String(), "first", first, "last", next-1)
}

func names(partitions []*partitionState) (all []string) {
	for _, p := range partitions {
		all = append(all, p.String())
	}
	return all
}

// takeAway stops reading the named partitions, and returns them. A deleted topic has only its id.
func (m *member) takeAway(topics []*pb.TopicPartitions) (found []*partitionState) {
	named := map[place]bool{}
	for _, topic := range topics {
		for _, index := range topic.Partitions {
			named[place{string(topic.TopicId), index}] = true
		}
	}
	for _, p := range m.partitions {
		if named[place{string(p.topicID), p.partition}] {
			m.stopReading(p)
			found = append(found, p)
		}
	}
	return found
}

func (m *member) assign(assigned *pb.AssignedPartition) *partitionState {
	at := place{assigned.Topic, assigned.Partition}
	p := m.partitions[at]
	if p == nil {
		p = &partitionState{place: at}
		m.partitions[at] = p
	}
	m.stopReading(p)
	// Finished records stay finished, unless the topic is a new one or somebody has moved the group back.
	p.isResumed = bytes.Equal(p.topicID, assigned.TopicId) && p.committed <= assigned.Offset
	if !p.isResumed {
		p.generation++
	}
	if !p.isResumed || p.done < assigned.Offset {
		p.done, p.leaderEpoch = assigned.Offset, -1
	}
	p.topicID, p.committed, p.isReading = assigned.TopicId, assigned.Offset, true
	m.reading++
	return p
}

func (m *member) stopReading(p *partitionState) {
	if p.isReading {
		m.reading--
	}
	m.queuedBytes -= p.queuedBytes
	p.chunks, p.queuedBytes, p.isReading, p.isPaused = nil, 0, false, false
	m.grant()
}

func (m *member) receive(data *pb.PartitionData) {
	at := place{data.Topic, data.Partition}
	if data.Error != nil {
		m.log.Warn("thalweg: cannot read a partition; retrying", "partition", at.String(), "error", fromField(data.Error))
		return
	}
	received := chunk{records: decode(data), nextOffset: data.NextOffset, leaderEpoch: -1}
	if data.LastLeaderEpoch != nil {
		received.leaderEpoch = *data.LastLeaderEpoch
	}
	for _, record := range received.records {
		received.size += recordCredit + len(record.Key) + len(record.Value)
		for _, header := range record.Headers {
			received.size += len(header.Key) + len(header.Value)
		}
	}
	m.credit -= received.size
	if p := m.partitions[at]; p != nil && p.isReading {
		// An event without records costs no credit, but it takes memory.
		received.size = max(received.size, recordCredit)
		p.chunks = append(p.chunks, received)
		m.count(p, received.size)
		m.schedule(p)
	}
	m.grant()
}

// count counts queued bytes. It pauses a partition above its share, so that a slow one does not stop the others.
func (m *member) count(p *partitionState, change int) {
	p.queuedBytes += change
	m.queuedBytes += change
	share := bufferBytes / 2 / m.reading
	named := []*pb.TopicPartitions{{Topic: p.topic, Partitions: []int32{p.partition}}}
	if !p.isPaused && p.queuedBytes > share {
		p.isPaused = true
		m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Pause{Pause: &pb.SubscribePause{Partitions: named}}})
	} else if p.isPaused && p.queuedBytes <= share/2 {
		p.isPaused = false
		m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Resume{Resume: &pb.SubscribeResume{Partitions: named}}})
	}
}

func (m *member) grant() {
	if more := min(windowBytes, bufferBytes-m.queuedBytes) - m.credit; more >= windowBytes/4 && m.send != nil {
		m.credit += more
		m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Credit{Credit: &pb.FetchStreamCredit{Bytes: uint64(more)}}})
	}
}

func (m *member) schedule(p *partitionState) {
	if len(p.chunks) > 0 && p.job == nil && !p.isReady {
		p.isReady = true
		m.ready = append(m.ready, p)
	}
}

// take returns up to limit records of the partition that has waited longest, or nil. A job may only move the offset.
func (m *member) take(limit int) *job {
	for len(m.ready) > 0 {
		p := m.ready[0]
		m.ready, p.isReady = m.ready[1:], false
		if len(p.chunks) == 0 {
			continue
		}
		c := &p.chunks[0]
		// After an unclean election, other records have the same offsets, but a higher leader epoch.
		skips := p.isResumed && (m.isTransactional || c.leaderEpoch <= p.leaderEpoch)
		for skips && len(c.records) > 0 && c.records[0].Offset < p.done {
			c.records = c.records[1:]
		}
		taken := min(limit, len(c.records))
		j := &job{partition: p, records: c.records[:taken], nextOffset: c.nextOffset, leaderEpoch: c.leaderEpoch, generation: p.generation, memberEpoch: m.epoch}
		if c.records = c.records[taken:]; len(c.records) > 0 {
			j.nextOffset = j.records[taken-1].Offset + 1
		} else {
			m.count(p, -c.size)
			m.grant()
			p.chunks = slices.Delete(p.chunks, 0, 1)
		}
		if skips && j.nextOffset <= p.done {
			m.schedule(p)
			continue
		}
		p.isResumed, p.job = false, j
		return j
	}
	return nil
}

// shorten puts the records of a job after the first handled ones back in the queue.
func (m *member) shorten(j *job, handled int) {
	if handled == len(j.records) {
		return
	}
	// If the partition was assigned again, the broker sends these records again.
	if p := j.partition; p.isReading && !p.isResumed && j.generation == p.generation {
		p.chunks = slices.Insert(p.chunks, 0, chunk{j.records[handled:], j.nextOffset, j.leaderEpoch, 0})
	}
	j.nextOffset = j.records[handled-1].Offset + 1
}

// finish marks the records of a job as handled.
func (m *member) finish(j *job) {
	p := j.partition
	if p.job != j {
		return
	}
	if j.generation == p.generation && (!p.isResumed || j.nextOffset >= p.done) {
		p.done, p.leaderEpoch = j.nextOffset, j.leaderEpoch
	}
	p.job = nil
	m.schedule(p)
}

// abandon ends a job unfinished. Its partition gives no later record until it is assigned again.
func (m *member) abandon(j *job) {
	if j != nil && j.partition.job == j {
		j.partition.job = nil
		m.stopReading(j.partition)
	}
}

func (m *member) jobs() (running []*job) {
	for _, p := range m.partitions {
		if p.job != nil {
			running = append(running, p.job)
		}
	}
	return running
}

func (m *member) isUncommitted(p *partitionState) bool {
	return p.done != p.committed && !m.isTransactional
}

func (m *member) uncommitted() (offsets []pendingOffset) {
	for _, p := range m.partitions {
		if m.isUncommitted(p) {
			offsets = append(offsets, pendingOffset{p, p.generation, p.offsetToCommit(p.done, p.leaderEpoch)})
		}
	}
	return offsets
}

func (p *partitionState) offsetToCommit(offset int64, leaderEpoch int32) *pb.OffsetToCommit {
	message := &pb.OffsetToCommit{Topic: p.topic, TopicId: p.topicID, Partition: p.partition, Offset: offset}
	if leaderEpoch >= 0 {
		message.LeaderEpoch = &leaderEpoch
	}
	return message
}

// markCommitted notes offsets that need no further commit.
func (m *member) markCommitted(offsets []pendingOffset) {
	for _, one := range offsets {
		if one.partition.generation == one.generation {
			one.partition.committed = one.offset.Offset
		}
	}
}

// giveBack gives back revoked partitions whose jobs are finished and committed.
func (m *member) giveBack() (needsCommit bool) {
	for id, partitions := range m.revocations {
		switch {
		case slices.ContainsFunc(partitions, func(p *partitionState) bool { return p.job != nil }):
		case slices.ContainsFunc(partitions, m.isUncommitted):
			needsCommit = true
		default:
			delete(m.revocations, id)
			m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Revoked{Revoked: &pb.SubscribeRevoked{RevocationId: id}}})
		}
	}
	return needsCommit
}
