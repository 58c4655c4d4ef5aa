package thalweg

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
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

// position is an offset with its leader epoch.
type position struct {
	offset      int64
	leaderEpoch int32
}

// partitionState is a partition that the member has, or had on an earlier stream.
type partitionState struct {
	place
	topicID []byte
	// The offset after the last finished record, and the leader epoch that belongs to it.
	done        int64
	leaderEpoch int32
	committed   int64
	// The offset and the leader epoch that the application has asked to commit.
	marked      int64
	markedEpoch int32
	// The offset of the application's last record or seek, until it has asked to commit that. Otherwise -1.
	lastUnmarked               int64
	chunks                     []chunk
	queuedBytes, queuedRecords int
	// The number of the last seek on this stream. Events with a lower tag are outdated.
	lastSeek uint64
	// The number of callbacks that must run before the next record.
	notices int
	job     *job
	// Increases when earlier jobs must no longer move done.
	generation                   int
	isReading, isPaused, isReady bool
	// Whether the broker may send finished records again, because the partition was assigned again.
	isResumed bool
	// Whether the member has it, as far as it knows. That outlasts a stream.
	isOwned bool
	// Whether the application has been told that the member has it.
	isAnnounced bool
	// Whether done comes from a seek that is not committed yet.
	isSought bool
	// done and its leader epoch before the running job has sought. The seek counts only if the job finishes.
	beforeSeek *position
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
	// The jobs of the other partitions of a batch or a callback. records has their records too.
	others []*job
	// The application's callback, if the job is a notice of assigned or revoked partitions.
	notice func(context.Context) error
}

// notice is a change of the assignment that the application does not know yet.
type notice struct {
	callback     PartitionsFunc
	partitions   []*partitionState
	isRevocation bool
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
	isTransactional       bool
	autoCommit            bool
	onAssigned, onRevoked PartitionsFunc
	// The callbacks to run, in order. The first one may be running.
	notices []notice
	// Whether the current stream works.
	isJoined   bool
	isStopping bool
	// When the queued records stop waiting for more.
	batchDue      time.Time
	seeks         uint64
	epoch         int32
	partitions    map[place]*partitionState
	ready         []*partitionState
	revocations   map[uint64][]*partitionState
	missingTopics []string
	// Nil without a stream.
	send                         func(*pb.SubscribeRequest)
	credit, queuedBytes, reading int
}

func newMember(log *slog.Logger, o ConsumerOptions, isTransactional bool) member {
	return member{
		log: log, isTransactional: isTransactional, autoCommit: !o.ManualCommit, onAssigned: o.OnAssigned, onRevoked: o.OnRevoked,
		partitions: map[place]*partitionState{}, revocations: map[uint64][]*partitionState{},
	}
}

// connect begins to use a new stream.
func (m *member) connect(send func(*pb.SubscribeRequest)) {
	m.send, m.credit, m.seeks = send, 0, 0
	m.grant()
}

// disconnect drops the queued records. Running jobs go on, and their offsets can still be committed.
func (m *member) disconnect() {
	m.send, m.isJoined = nil, false
	clear(m.revocations)
	for _, p := range m.partitions {
		m.stopReading(p)
	}
	m.revokeAll()
}

// handle applies an event of the stream. It returns an error that ends the member.
func (m *member) handle(response *pb.SubscribeResponse) *Error {
	m.isJoined = m.isJoined || response.GetLost() == nil
	switch event := response.Event.(type) {
	case *pb.SubscribeResponse_Records:
		return m.receive(event.Records)
	case *pb.SubscribeResponse_Assigned:
		m.epoch = event.Assigned.MemberEpoch
		var assigned []*partitionState
		for _, one := range event.Assigned.Partitions {
			assigned = append(assigned, m.assign(one))
		}
		if !m.isStopping {
			m.addNotice(m.onAssigned, assigned, false)
		}
		m.log.Info("thalweg: assigned", "partitions", names(assigned))
	case *pb.SubscribeResponse_Revoke:
		revoked := m.takeAway(event.Revoke.Partitions)
		m.revocations[event.Revoke.RevocationId] = revoked
		m.log.Info("thalweg: revoked", "partitions", names(revoked))
	case *pb.SubscribeResponse_Lost:
		lost := m.takeAway(event.Lost.Partitions)
		disown(lost)
		m.log.Warn("thalweg: lost", "partitions", names(lost), "cause", event.Lost.Error.GetMessage())
	case *pb.SubscribeResponse_Heartbeat:
		for _, gap := range event.Heartbeat.Skipped {
			warnSkipped(m.log, place{gap.Topic, gap.Partition}, gap.FirstOffset, gap.NextOffset)
		}
		if missing := event.Heartbeat.MissingTopics; len(missing) > 0 && !slices.Equal(missing, m.missingTopics) {
			m.log.Warn("thalweg: waiting for topics that do not exist", "topics", missing)
		}
		m.missingTopics = event.Heartbeat.MissingTopics
	}
	return nil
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
	m.announceRevoked(found)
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
		p.generation, p.beforeSeek = p.generation+1, nil
	}
	seeksAgain := p.isSought && p.isResumed && p.committed == assigned.Offset
	if !seeksAgain && (!p.isResumed || p.done < assigned.Offset) {
		p.done, p.leaderEpoch = assigned.Offset, -1
	}
	if !p.isResumed || p.marked < assigned.Offset {
		p.marked, p.markedEpoch = assigned.Offset, -1
	}
	if !seeksAgain && (!p.isResumed || p.lastUnmarked < assigned.Offset) {
		p.lastUnmarked = -1
	}
	p.topicID, p.committed, p.lastSeek = assigned.TopicId, assigned.Offset, 0
	p.isReading, p.isOwned, p.isAnnounced, p.isSought = true, true, !m.isStopping, seeksAgain
	m.reading++
	if seeksAgain {
		m.sendSeek(p)
	}
	return p
}

func disown(partitions []*partitionState) {
	for _, p := range partitions {
		p.isOwned, p.isSought = false, false
	}
}

func (m *member) announceRevoked(partitions []*partitionState) {
	var announced []*partitionState
	for _, p := range partitions {
		if p.isAnnounced {
			p.isAnnounced, p.isSought = false, p.isSought && (m.autoCommit || m.onRevoked == nil)
			announced = append(announced, p)
		}
	}
	m.addNotice(m.onRevoked, announced, true)
}

func (m *member) addNotice(callback PartitionsFunc, partitions []*partitionState, isRevocation bool) {
	if callback != nil && len(partitions) > 0 {
		m.notices = append(m.notices, notice{callback, partitions, isRevocation})
		for _, p := range partitions {
			p.notices++
		}
	}
}

// stop revokes all partitions, and announces no further ones. No worker may be left to run that callback.
func (m *member) stop() {
	m.isStopping = true
	m.revokeAll()
}

// revokeAll tells the application that the member has no partitions.
func (m *member) revokeAll() {
	if m.onRevoked != nil {
		m.announceRevoked(slices.Collect(maps.Values(m.partitions)))
	}
}

// dropNotices lets no further callback run. The member must stop.
func (m *member) dropNotices() { m.onAssigned, m.onRevoked, m.notices = nil, nil, nil }

func hasJob(p *partitionState) bool { return p.job != nil }

// takeNotice returns the next callback if its partitions have no jobs, or else nil.
func (m *member) takeNotice() *job {
	if len(m.notices) == 0 || slices.ContainsFunc(m.notices[0].partitions, hasJob) {
		return nil
	}
	var jobs []*job
	for _, p := range m.notices[0].partitions {
		// With this generation, the job moves no offset.
		p.job = &job{partition: p, generation: -1}
		jobs = append(jobs, p.job)
	}
	callback, named := m.notices[0].callback, sorted(m.notices[0].partitions)
	jobs[0].others, jobs[0].notice = jobs[1:], func(ctx context.Context) error { return callback(ctx, named) }
	return jobs[0]
}

func (m *member) endNotice() {
	for _, p := range m.notices[0].partitions {
		p.notices--
		if m.notices[0].isRevocation && !m.autoCommit && !m.isTransactional {
			// The application may have dropped what it has not committed.
			p.done, p.leaderEpoch = p.marked, p.markedEpoch
		}
	}
	m.notices = m.notices[1:]
}

func sorted(partitions []*partitionState) (named []TopicPartition) {
	for _, p := range partitions {
		named = append(named, TopicPartition{p.topic, p.partition})
	}
	slices.SortFunc(named, func(a, b TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return named
}

// assignment returns the partitions that are being read.
func (m *member) assignment() []TopicPartition {
	return sorted(slices.DeleteFunc(slices.Collect(maps.Values(m.partitions)), func(p *partitionState) bool { return !p.isReading }))
}

// seek drops the queued records of a partition, and continues at the offset.
func (m *member) seek(at place, offset int64) *Error {
	p := m.partitions[at]
	if p == nil || (!p.isOwned && p.job == nil) {
		return &Error{Code: "UNKNOWN_PARTITION", Message: fmt.Sprintf("the member does not have the partition %v", at)}
	}
	if p.job != nil && p.beforeSeek == nil {
		p.beforeSeek = &position{p.done, p.leaderEpoch}
		if p.job.generation != p.generation {
			// An outdated job must not move the partition when undoSeeks renews it.
			p.job.nextOffset, p.job.leaderEpoch = p.done, p.leaderEpoch
		}
	}
	m.continueAt(p, offset)
	return nil
}

// undoSeeks takes back the seeks of a failed attempt. The partitions of its records continue after their jobs.
func (m *member) undoSeeks(records []Record) {
	for i := range records {
		p := m.partitions[place{records[i].Topic, records[i].Partition}]
		if p == nil || p.job == nil || p.beforeSeek == nil {
			continue
		}
		m.continueAt(p, p.job.nextOffset)
		p.done, p.leaderEpoch = p.beforeSeek.offset, p.beforeSeek.leaderEpoch
		p.beforeSeek = nil
		p.job.generation = p.generation
	}
}

func (m *member) continueAt(p *partitionState, offset int64) {
	p.generation++
	p.lastUnmarked = offset
	p.done, p.leaderEpoch, p.isSought, p.isResumed = offset, -1, true, false
	if p.isReading {
		p.chunks, p.queuedRecords = nil, 0
		m.sendSeek(p)
		m.count(p, -p.queuedBytes)
		m.grant()
	}
}

func (m *member) sendSeek(p *partitionState) {
	m.seeks++
	p.lastSeek = m.seeks
	positions := []*pb.PartitionPosition{{Topic: p.topic, Partition: p.partition, Offset: p.done}}
	m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Seek{Seek: &pb.SubscribeSeek{Positions: positions}}})
}

func (m *member) stopReading(p *partitionState) {
	if p.isReading {
		m.reading--
	}
	m.queuedBytes -= p.queuedBytes
	p.chunks, p.queuedBytes, p.queuedRecords, p.isReading, p.isPaused = nil, 0, 0, false, false
	m.grant()
}

// failedSeek takes back a seek beyond the end, so that it is not committed. It returns the error that ends the consumer.
func (p *partitionState) failedSeek() *Error {
	text := fmt.Sprintf("the seek to %d is after the end of %v", p.done, place{p.topic, p.partition})
	p.done, p.leaderEpoch, p.marked, p.markedEpoch = p.committed, -1, p.committed, -1
	return &Error{Code: "OFFSET_OUT_OF_RANGE", Message: text}
}

func (m *member) receive(data *pb.PartitionData) *Error {
	at := place{data.Topic, data.Partition}
	p := m.partitions[at]
	isCurrent := p != nil && p.isReading && data.Tag >= p.lastSeek
	if err := fromField(data.Error); err != nil {
		if isCurrent && err.is("OFFSET_OUT_OF_RANGE") {
			return p.failedSeek()
		}
		m.log.Warn("thalweg: cannot read a partition; retrying", "partition", at.String(), "error", err)
		return nil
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
	if isCurrent {
		if p.isSought && !p.isResumed && len(received.records) > 0 && received.records[0].Offset < p.done {
			// A broker of version 0.11 has begun again at the first record.
			return p.failedSeek()
		}
		// An event without records costs no credit, but it takes memory.
		received.size = max(received.size, recordCredit)
		p.chunks, p.queuedRecords = append(p.chunks, received), p.queuedRecords+len(received.records)
		m.count(p, received.size)
		m.schedule(p)
	}
	m.grant()
	return nil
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
		if len(p.chunks) == 0 || p.notices > 0 {
			continue
		}
		c := &p.chunks[0]
		// After an unclean election, other records have the same offsets, but a higher leader epoch.
		skips := p.isResumed && (m.isTransactional || c.leaderEpoch <= p.leaderEpoch)
		for skips && len(c.records) > 0 && c.records[0].Offset < p.done {
			c.records, p.queuedRecords = c.records[1:], p.queuedRecords-1
		}
		j := &job{partition: p, generation: p.generation, memberEpoch: m.epoch}
		j.records = m.pop(j, limit)
		if skips && j.nextOffset <= p.done {
			m.schedule(p)
			continue
		}
		p.isResumed, p.job = false, j
		return j
	}
	return nil
}

// pop takes records of the first chunk, and moves the job's end behind them.
func (m *member) pop(j *job, limit int) []Record {
	p := j.partition
	c := &p.chunks[0]
	taken := min(limit, len(c.records))
	records := c.records[:taken:taken]
	if taken > 0 {
		p.lastUnmarked = records[taken-1].Offset
	}
	j.nextOffset, j.leaderEpoch, p.queuedRecords = c.nextOffset, c.leaderEpoch, p.queuedRecords-taken
	if c.records = c.records[taken:]; len(c.records) > 0 {
		j.nextOffset = records[taken-1].Offset + 1
	} else {
		m.count(p, -c.size)
		m.grant()
		p.chunks = slices.Delete(p.chunks, 0, 1)
	}
	return records
}

// takeBatch returns records of all free partitions when there are enough, no more fit, or maxWait has passed.
func (m *member) takeBatch(limit int, maxWait time.Duration, now time.Time) *job {
	queued, isAny, isFull := 0, false, m.queuedBytes > bufferBytes/2
	for _, p := range m.ready {
		if len(p.chunks) > 0 && p.notices == 0 {
			queued, isAny, isFull = queued+p.queuedRecords, true, isFull || p.isPaused
		}
	}
	m.batchDue = cmp.Or(m.batchDue, now.Add(maxWait))
	if isAny && !isFull && queued < limit && now.Before(m.batchDue) {
		return nil
	}
	m.batchDue = time.Time{}
	first := m.take(limit)
	for j := first; j != nil; j = m.take(limit - len(first.records)) {
		if j != first {
			first.records, first.others = append(first.records, j.records...), append(first.others, j)
		}
		for len(first.records) < limit && len(j.partition.chunks) > 0 {
			first.records = append(first.records, m.pop(j, limit-len(first.records))...)
		}
		if len(first.records) == limit {
			break
		}
	}
	return first
}

// shorten puts the records of a job after the first handled ones back in the queue.
func (m *member) shorten(j *job, handled int) {
	if handled == len(j.records) {
		return
	}
	// If the partition was assigned again, the broker sends these records again.
	if p := j.partition; p.isReading && !p.isResumed && j.generation == p.generation {
		p.chunks = slices.Insert(p.chunks, 0, chunk{j.records[handled:], j.nextOffset, j.leaderEpoch, 0})
		p.queuedRecords += len(j.records) - handled
	}
	j.nextOffset = j.records[handled-1].Offset + 1
}

// finish marks the records of a job as handled.
func (m *member) finish(j *job) {
	p := j.partition
	if p.job != j {
		return
	}
	if j.notice != nil && len(m.notices) > 0 {
		m.endNotice()
	}
	for _, other := range j.others {
		m.finish(other)
	}
	j.advance()
	p.markSkipped()
	p.job, p.beforeSeek = nil, nil
	m.schedule(p)
}

// advance counts the records of a job as finished.
func (j *job) advance() {
	if p := j.partition; j.generation == p.generation && (!p.isResumed || j.nextOffset >= p.done) {
		p.done, p.leaderEpoch = j.nextOffset, j.leaderEpoch
	}
}

// markSkipped lets the next commit include the offsets that the broker has skipped, if no record before them is unmarked.
func (p *partitionState) markSkipped() {
	if p.isOwned && p.lastUnmarked < 0 && p.done > p.marked {
		p.marked, p.markedEpoch = p.done, p.leaderEpoch
	}
}

// mark lets the next commit include these records and all before them, or all that the application has got. It
// returns false if the member no longer has a partition of these records.
func (m *member) mark(records []*Record, marksAll bool) bool {
	gone := map[string]bool{}
	if marksAll {
		for _, p := range m.partitions {
			if p.job != nil {
				p.job.advance()
			}
			if p.isOwned {
				p.marked, p.markedEpoch, p.beforeSeek = p.done, p.leaderEpoch, nil
				p.lastUnmarked = -1
			} else if offset, _ := m.toCommit(p); p.done > offset {
				gone[p.String()], p.done, p.leaderEpoch = true, p.marked, p.markedEpoch
			}
		}
	}
	for _, record := range records {
		at, after := place{record.Topic, record.Partition}, record.Offset+1
		p := m.partitions[at]
		if p == nil || !p.isOwned {
			gone[at.String()] = true
			continue
		}
		if j := p.job; j != nil && j.generation == p.generation && p.done < after && after <= j.nextOffset {
			if p.done, p.leaderEpoch = after, -1; after == j.nextOffset {
				p.leaderEpoch = j.leaderEpoch
			}
		}
		if after > p.done {
			// The record is from before a seek or a revocation.
			gone[at.String()] = true
			continue
		}
		if after > p.marked || p.isSought {
			if p.marked, p.markedEpoch = after, -1; after == p.done {
				p.markedEpoch = p.leaderEpoch
			}
		}
		if record.Offset >= p.lastUnmarked {
			p.lastUnmarked = -1
		}
		p.markSkipped()
	}
	if len(gone) > 0 {
		m.log.Warn("thalweg: some records are not committed, and will be read again", "partitions", slices.Sorted(maps.Keys(gone)))
	}
	return len(gone) == 0
}

// abandon ends a job unfinished. Its partition gives no later record until it is assigned again.
func (m *member) abandon(j *job) {
	if j != nil && j.partition.job == j {
		j.partition.job = nil
		m.stopReading(j.partition)
		for _, other := range j.others {
			m.abandon(other)
		}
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

// toCommit returns the offset and the leader epoch that the group should have.
func (m *member) toCommit(p *partitionState) (int64, int32) {
	if m.autoCommit && p.beforeSeek != nil {
		return p.beforeSeek.offset, p.beforeSeek.leaderEpoch
	} else if m.autoCommit {
		return p.done, p.leaderEpoch
	}
	return p.marked, p.markedEpoch
}

func (m *member) isUncommitted(p *partitionState) bool {
	offset, _ := m.toCommit(p)
	return offset != p.committed && !m.isTransactional
}

func (m *member) uncommitted() (offsets []pendingOffset) {
	for _, p := range m.partitions {
		if m.isUncommitted(p) {
			offsets = append(offsets, pendingOffset{p, p.generation, p.offsetToCommit(m.toCommit(p))})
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
		p := one.partition
		if p.generation == one.generation || p.isSought {
			p.committed = one.offset.Offset
		}
		p.isSought = p.isSought && one.offset.Offset != p.done
	}
}

// giveBack gives back revoked partitions whose jobs are finished and committed.
func (m *member) giveBack() (needsCommit bool) {
	for id, partitions := range m.revocations {
		switch {
		case slices.ContainsFunc(partitions, func(p *partitionState) bool { return p.job != nil || p.notices > 0 }):
		case slices.ContainsFunc(partitions, m.isUncommitted):
			needsCommit = true
		default:
			delete(m.revocations, id)
			disown(partitions)
			m.send(&pb.SubscribeRequest{Command: &pb.SubscribeRequest_Revoked{Revoked: &pb.SubscribeRevoked{RevocationId: id}}})
		}
	}
	return needsCommit
}
