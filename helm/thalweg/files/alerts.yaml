# Alerts for problems that need a person. The annotation `runbook` names the page with the remedy. tools/check-alerts checks this file.
groups:
  - name: thalweg
    rules:
      - alert: ThalwegNoActiveController
        expr: sum(thalweg_controller_active) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} controllers lead, there should be exactly one"
          description: Metadata cannot change, and nothing fails over. Produce and fetch go on.
          runbook: docs/runbooks/no-active-controller.md
      - alert: ThalwegControllerGone
        expr: min by (voter) (thalweg_raft_voter_heard) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.voter }} does not answer the leading controller"
          description: The cluster has one controller less. If a majority is missing, metadata cannot change and nothing fails over.
          runbook: docs/runbooks/controller-gone.md
      - alert: ThalwegOfflinePartitions
        expr: max(thalweg_offline_partitions) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader"
          description: They can be neither written nor read.
          runbook: docs/runbooks/offline-partitions.md
      - alert: ThalwegUnderMinIsrPartitions
        expr: sum(thalweg_under_min_isr_partitions) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have fewer replicas in sync than min.insync.replicas"
          description: Writes with acks=all are refused with NOT_ENOUGH_REPLICAS.
          runbook: docs/runbooks/under-replicated-partitions.md
      - alert: ThalwegUnderReplicatedPartitions
        expr: sum(thalweg_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions have a replica that is not in sync"
          description: Another failure may stop writes with acks=all, or leave these partitions without a leader.
          runbook: docs/runbooks/under-replicated-partitions.md
      - alert: ThalwegUncleanElection
        expr: sum(increase(thalweg_unclean_leader_elections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "About {{ $value | humanize }} partitions got a leader that may lack records"
          description: Acknowledged records may be lost. This happens only where a setting allows it or a user asked for it.
          runbook: docs/runbooks/unclean-election.md
      - alert: ThalwegBrokerFenced
        expr: thalweg_broker_fenced == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.node }} runs, but the controllers treat it as gone"
          description: The broker leads no partition. It does not reach the controllers, or another process uses its id.
          runbook: docs/runbooks/broker-fenced.md
      - alert: ThalwegDamagedData
        expr: thalweg_broker_problems{kind="damaged_data"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Records of {{ $value }} partitions are damaged or missing on broker {{ $labels.node }}"
          description: No other replica that answers has these records. They cannot be read until one does.
          runbook: docs/runbooks/damaged-data.md
      - alert: ThalwegObjectStoreProblem
        expr: thalweg_broker_problems{kind="object_store"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} has a problem with the object store"
          description: Data is not saved, read or deleted there, so a restore may be incomplete. `thalweg cluster health` names the cause.
          runbook: docs/runbooks/object-store.md
      - alert: ThalwegObjectStoreFailures
        expr: increase(thalweg_store_failures_total[5m]) > 0 unless ignoring (kind) thalweg_broker_problems{kind="object_store"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Work with the object store fails again and again on broker {{ $labels.node }}"
          description: Uploads and reads of old records need retries, and are slow.
          runbook: docs/runbooks/object-store.md
      - alert: ThalwegUploadsBehind
        expr: max by (topic) (thalweg_store_upload_lag_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A segment of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for its upload"
          description: Its records are not in the object store, and they stay on the brokers' disks.
          runbook: docs/runbooks/object-store.md
      - alert: ThalwegBackupTooOld
        # The age is absent before the first point. A broker then reports a problem after three intervals, unless the cluster has only internal topics.
        expr: >-
          min(thalweg_backup_age_seconds) > 3 * max(thalweg_backup_interval_seconds)
          or (max(thalweg_broker_problems{kind="backup"}) > 0 unless min(thalweg_backup_age_seconds))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The cluster has no recent complete restore point
          description: A disaster would now lose more than three intervals of data. `thalweg cluster health` names the cause.
          runbook: docs/runbooks/backup-too-old.md
      - alert: ThalwegMirrorBehind
        # The lag in seconds also grows while the source refuses the mirror or does not answer. The lag in records does not.
        expr: >-
          max by (mirror) (thalweg_mirror_lag_seconds) > 60
          unless max by (mirror) (thalweg_mirror_topics{state="paused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind its source"
          description: A failover now would lose the records of that time. The copy is too slow or has stopped. `thalweg mirror describe` names the topics.
          runbook: docs/runbooks/mirrors.md
      - alert: ThalwegMirrorOffsetsOld
        expr: >-
          max by (mirror) (thalweg_mirror_offsets_age_seconds) > 300
          unless max by (mirror) (thalweg_mirror_topics{state="paused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The group offsets of mirror {{ $labels.mirror }} are {{ $value | humanizeDuration }} old"
          description: After a failover, groups would read records again. A lagging partition or an open transaction at the source delays the offsets of all groups.
          runbook: docs/runbooks/mirrors.md
      - alert: ThalwegMirrorTopicsFailed
        expr: max by (mirror) (thalweg_mirror_topics{state="failed"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} topics of mirror {{ $labels.mirror }} have failed"
          description: They are no longer copied, and they stay failed until you act. `thalweg mirror describe` names the cause.
          runbook: docs/runbooks/mirrors.md
      - alert: ThalwegMirrorProblem
        expr: max(thalweg_broker_problems{kind="mirror"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A mirror has a problem or a warning
          description: It cannot copy something, or its copy lacks something. `thalweg cluster health` names the mirror and the cause.
          runbook: docs/runbooks/mirrors.md
      - alert: ThalwegMirrorPaused
        expr: max by (mirror) (thalweg_mirror_topics{state="paused"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Mirror {{ $labels.mirror }} is paused"
          description: It copies nothing, and the source may delete records before they are copied.
          runbook: docs/runbooks/mirrors.md
      - alert: ThalwegWaitingPartitions
        expr: thalweg_broker_problems{kind="waiting_partition"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions wait on broker {{ $labels.node }} before they can be served"
          description: They can be neither written nor read. thalweg cluster health says what each of them waits for.
          runbook: docs/runbooks/waiting-partitions.md
      - alert: ThalwegWrongClock
        expr: abs(thalweg_broker_clock_difference_seconds) > 10 or abs(thalweg_coordinator_clock_difference_seconds) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.service }} {{ $labels.node }} and of the leading controller differ by {{ $value | humanizeDuration }}"
          description: Records get wrong times, and may be kept for too long.
          runbook: docs/runbooks/wrong-clock.md
      - alert: ThalwegDataSetAside
        expr: thalweg_broker_problems{kind="data_set_aside"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} has set aside data of {{ $value }} partitions"
          description: The cluster does not use this data, and keeps it until someone restores or deletes it. The controllers or a disk may have been restored from an older copy.
          runbook: docs/runbooks/metadata-lost.md
      - alert: ThalwegLogDirectoryFailed
        expr: thalweg_log_directories{state="failed"} > 0
        labels: {severity: critical}
        annotations:
          summary: "A log directory of broker {{ $labels.node }} has failed"
          description: Writes or an fsync failed there. The broker stops, and other replicas lead.
          runbook: docs/runbooks/log-directory-failed.md
      - alert: ThalwegLogDirectoryNearlyFull
        expr: thalweg_log_directory_available_bytes / thalweg_log_directory_capacity_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} has {{ $value | humanizePercentage }} left in {{ $labels.directory }}"
          description: When the disk is full, other replicas lead its partitions. Partitions without another replica cannot be written.
          runbook: docs/runbooks/log-directory-full.md
      - alert: ThalwegLogDirectoryFull
        expr: thalweg_broker_problems{kind="full_disk"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.node }} has a full disk"
          description: The broker accepts no records there. Its partitions have one replica less in sync, and partitions without another replica cannot be written.
          runbook: docs/runbooks/log-directory-full.md
      - alert: ThalwegBrokersCutOff
        expr: thalweg_broker_problems{kind="unreachable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.node }} does not reach other brokers ({{ $value }})"
          description: The broker copies nothing from them, so partitions have fewer replicas in sync.
          runbook: docs/runbooks/brokers-cut-off.md
      - alert: ThalwegUncleanableLogs
        expr: thalweg_log_uncleanable_partitions > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.topic }} cannot be compacted on broker {{ $labels.node }}"
          description: Their logs grow without limit. For __consumer_offsets this makes each takeover by another coordinator slower.
          runbook: docs/runbooks/uncleanable-logs.md
      - alert: ThalwegHangingTransaction
        expr: max by (topic) (thalweg_topic_transaction_idle_seconds) > 1200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction in {{ $labels.topic }} has been open without a record for {{ $value | humanizeDuration }}"
          description: Consumers with read_committed get no new records of its partition.
          runbook: docs/runbooks/hanging-transactions.md
      - alert: ThalwegUnknownOutcome
        expr: thalweg_broker_problems{kind="unknown_outcome"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No coordinator knows the outcome of {{ $value }} open transactions on broker {{ $labels.node }}"
          description: Consumers with read_committed wait for them. thalweg cluster health names the command that ends them.
          runbook: docs/runbooks/hanging-transactions.md
      - alert: ThalwegTransactionsTimeOut
        expr: sum(increase(thalweg_transactions_timed_out_total[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Transactions exceed their timeout again and again
          description: They are aborted. Until then, consumers with read_committed get no new records of their partitions.
          runbook: docs/runbooks/transaction-timeouts.md
      - alert: ThalwegBalancerStalled
        expr: max(thalweg_controller_balancer_stalled) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The balancer cannot make necessary moves
          description: A drain, a repair or the relief of a disk does not progress. thalweg cluster balancer names the obstacle.
          runbook: docs/runbooks/balancer-stalled.md
      - alert: ThalwegControllerDiskNearlyFull
        expr: thalweg_controller_disk_available_bytes < 1e9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.node }} has {{ $value | humanize1024 }}B left for the metadata"
          description: When its disk is nearly full, the controller refuses new topics and partitions.
          runbook: docs/runbooks/controller-disk-full.md
      - alert: ThalwegSlowFlush
        expr: histogram_quantile(0.99, sum by (node, directory, le) (rate(thalweg_log_flush_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One fdatasync in a hundred takes {{ $value | humanizeDuration }} or longer on broker {{ $labels.node }} in {{ $labels.directory }}"
          description: Every write with acks=all to a partition in this directory waits for that.
          runbook: docs/runbooks/slow-flush.md
      - alert: ThalwegIsrFlapping
        expr: sum(rate(thalweg_isr_shrinks_total[10m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "ISRs shrink {{ $value | humanize }} times a second"
          description: A broker, its disk or its network is too slow to keep up.
          runbook: docs/runbooks/under-replicated-partitions.md
      - alert: ThalwegSaturated
        expr: thalweg_broker_budget_bytes / thalweg_broker_budget_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory budget {{ $labels.budget }}"
          description: At the limit, streams are held back and unary calls are refused.
          runbook: docs/runbooks/saturation.md
      - alert: ThalwegThrottled
        expr: sum by (node, budget) (rate(thalweg_broker_throttled_total{how="refused"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} refuses {{ $value | humanize }} requests a second, because its memory budget {{ $labels.budget }} is used up"
          description: Clients retry these requests, so they take longer.
          runbook: docs/runbooks/saturation.md
      - alert: ThalwegSlowMetadata
        expr: histogram_quantile(0.99, sum by (node, le) (rate(thalweg_raft_commit_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One change of metadata in a hundred takes {{ $value | humanizeDuration }} or longer"
          description: Elections and changes of the ISR are as slow.
          runbook: docs/runbooks/slow-metadata.md
      - alert: ThalwegGroupLag
        expr: (sum by (group, topic) (thalweg_group_lag_records) > 1e5) and (sum by (group, topic) (deriv(thalweg_group_lag_records[15m])) > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} is {{ $value | humanize }} records behind in {{ $labels.topic }}, and its lag grows"
          description: Its members read less than producers write, or they do not commit.
          runbook: docs/runbooks/group-lag.md
      - alert: ThalwegGroupsRebalance
        expr: sum by (node) (rate(thalweg_group_rebalances_total[10m])) > 0.5
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "Groups of coordinator {{ $labels.node }} rebalance {{ $value | humanize }} times a second"
          description: Members join and leave all the time. Partitions that move are not read meanwhile.
          runbook: docs/runbooks/group-rebalances.md
      - alert: ThalwegQueueRecordTooOld
        expr: max by (group, topic) (thalweg_queue_oldest_record_age_seconds) > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The oldest unfinished record of queue {{ $labels.group }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
          description: Its workers are too few or have stopped, or one record fails or stays locked for long.
          runbook: docs/runbooks/queues.md
      # Workers that poll do not count as workers, but they lock records.
      - alert: ThalwegQueueWithoutWorkers
        expr: >-
          max by (group, topic) (thalweg_queue_backlog_records) > 0
          and on (group, topic) thalweg_queue_oldest_record_age_seconds > 300
          unless on (group) (thalweg_queue_workers > 0 or thalweg_queue_records{state="locked"} > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} records of {{ $labels.topic }} wait in queue {{ $labels.group }}, which has no worker"
          description: No worker is connected, no record is locked, and the oldest record is older than 5 minutes.
          runbook: docs/runbooks/queues.md
      # The count is stored, so it goes on at another coordinator. increase() would miss the deaths during that move.
      # The first part is for a new queue, whose first sample can be above 0. It does not apply while Prometheus itself is new.
      - alert: ThalwegQueueRecordsDie
        expr: >-
          (max by (group, topic) (thalweg_queue_dead_records_total) > 0
          unless on (group, topic) last_over_time(thalweg_queue_dead_records_total[1d] offset 15m)
          and on () thalweg_coordinator_shards offset 20m)
          or max by (group, topic) (thalweg_queue_dead_records_total) - min by (group, topic) (min_over_time(thalweg_queue_dead_records_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} records of {{ $labels.topic }} have died in queue {{ $labels.group }} within 15 minutes"
          description: A worker has rejected them, or their last delivery has failed. They are not delivered again until someone sends them back.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegQueueRecordsExpire
        expr: >-
          (max by (group, topic) (thalweg_queue_expired_records_total) > 0
          unless on (group, topic) last_over_time(thalweg_queue_expired_records_total[1d] offset 15m)
          and on () thalweg_coordinator_shards offset 20m)
          or max by (group, topic) (thalweg_queue_expired_records_total) - min by (group, topic) (min_over_time(thalweg_queue_expired_records_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanize }} records of {{ $labels.topic }} have expired in queue {{ $labels.group }} within 15 minutes"
          description: Retention, a trim or compaction has deleted them before a worker finished them. They are lost for this queue.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegQueueDeliveriesFail
        expr: >-
          max by (group, topic) (rate(thalweg_queue_retried_records_total[10m]))
          > max by (group, topic) (rate(thalweg_queue_accepted_records_total[10m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Most deliveries of {{ $labels.topic }} fail in queue {{ $labels.group }}"
          description: Workers release the records, or their locks expire. A record dies after its last delivery.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegRetentionHeld
        expr: thalweg_broker_problems{kind="held_retention"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} keeps old records for a queue or group that is behind"
          description: A queue or group is so far behind that it will miss jobs or tombstones, a queue does not read the topic, or no coordinator answers. thalweg cluster health names the cause.
          runbook: docs/runbooks/queues.md
      # One partition can use only half of the limit.
      - alert: ThalwegMessageIdsNearLimit
        expr: thalweg_broker_message_ids / thalweg_broker_message_ids_limit > 0.4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.node }} uses {{ $value | humanizePercentage }} of its memory for message ids"
          description: From 50% on, it can refuse new ids for its busiest partition.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegMessageIdsRefused
        expr: increase(thalweg_broker_message_id_refusals_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Broker {{ $labels.node }} refuses writes with new message ids"
          description: The memory for the ids within their deduplication window is full. Writes without an id are not affected.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegQueueProblem
        expr: max by (group, topic) (thalweg_queue_has_problem) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Queue {{ $labels.group }} has a problem in {{ $labels.topic }}"
          description: The queue cannot read a partition, cannot write its dead letters, or is at a limit. thalweg queue describe names the cause.
          runbook: docs/runbooks/queues.md
      - alert: ThalwegDelayedRecordsLate
        expr: max by (topic) (thalweg_delayed_lateness_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Delayed records of {{ $labels.topic }} are {{ $value | humanizeDuration }} late"
          description: They stay stored. A partition lacks a leader or in-sync replicas, a disk is full, a clock is wrong, or delay.max.rate slows the delivery.
          runbook: docs/runbooks/delayed-records.md
      - alert: ThalwegDelayedRecordsUndeliverable
        expr: sum by (topic) (thalweg_delayed_undeliverable_records) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} delayed records of {{ $labels.topic }} cannot be delivered"
          description: Their topic is deleted or set aside. They stay until they are cancelled, or the topic is restored.
          runbook: docs/runbooks/delayed-records.md
      - alert: ThalwegDelayedRecordsNearLimit
        expr: max by (topic) (thalweg_delayed_limit_ratio) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Delayed records of {{ $labels.topic }} use {{ $value | humanizePercentage }} of a limit"
          description: At the limit, delayed writes are refused with DELAY_LIMIT_REACHED.
          runbook: docs/runbooks/delayed-records.md
      - alert: ThalwegSchemaValidationRefuses
        expr: sum by (topic) (increase(thalweg_schema_validation_refusals_total{reason="invalid"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Schema validation has refused writes to {{ $labels.topic }} within 15 minutes"
          description: The records name no schema of the topic, or do not fit it.
          runbook: docs/runbooks/schemas.md
      - alert: ThalwegSchemaRegistryNearlyFull
        expr: max(thalweg_schema_registry_bytes / thalweg_schema_registry_limit_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The schema registry is {{ $value | humanizePercentage }} full"
          description: A full registry refuses new versions. thalweg schema usage shows the largest subjects.
          runbook: docs/runbooks/schemas.md
      - alert: ThalwegUnservedShards
        expr: max(thalweg_unserved_shards) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} shards of consumer groups have no coordinator"
          description: Their groups can neither join nor commit.
          runbook: docs/runbooks/unserved-shards.md
      - alert: ThalwegInternalErrors
        expr: sum by (service, node, method) (rate(thalweg_rpc_server_calls_total{code=~"INTERNAL|UNKNOWN|DATA_LOSS"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} {{ $labels.node }} fails calls of {{ $labels.method }}"
          description: The fault is in the service, not in its callers.
          runbook: docs/runbooks/internal-errors.md
      # `for` is longer than the range, so that one failover raises no alert.
      - alert: ThalwegRequestsFail
        expr: sum by (protocol, kind) (rate(thalweg_request_outcomes_total{outcome="failed"}[5m])) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Requests over {{ $labels.protocol }} keep failing ({{ $labels.kind }})"
          description: The cause is in the cluster, such as a missing leader, too few in-sync replicas or a timeout.
          runbook: docs/runbooks/failed-requests.md
      # One refused write is enough, because its producer may drop the records.
      - alert: ThalwegWritesRefused
        expr: sum by (protocol) (increase(thalweg_request_outcomes_total{kind="write",outcome="refused"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Writes over {{ $labels.protocol }} were refused within 15 minutes"
          description: Their records were not stored, and the producer may have dropped them. The broker's log names the client and the error.
          runbook: docs/runbooks/failed-requests.md
      - alert: ThalwegReadsRefused
        expr: sum by (protocol) (rate(thalweg_request_outcomes_total{kind="read",outcome="refused"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Reads over {{ $labels.protocol }} keep being refused"
          description: A consumer repeats an invalid request, for example for a topic that does not exist.
          runbook: docs/runbooks/failed-requests.md
      # Many clients ask for a topic's metadata first, and never send the write or the read that would fail.
      - alert: ThalwegTopicMissing
        expr: sum by (protocol) (rate(thalweg_request_errors_total{operation="Metadata",code=~"UNKNOWN_TOPIC|INVALID_TOPIC_NAME"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Clients keep asking over {{ $labels.protocol }} for a topic that does not exist"
          description: A producer drops its records after its timeout. The broker's log names the client and the topic.
          runbook: docs/runbooks/failed-requests.md
      - alert: ThalwegRequestsDenied
        expr: sum by (protocol) (rate(thalweg_request_outcomes_total{outcome="denied"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests over {{ $labels.protocol }} keep being denied"
          description: A client lacks a valid credential or a permission. The audit log names it.
          runbook: docs/runbooks/failed-requests.md
      - alert: ThalwegRequestsThrottled
        expr: sum by (protocol, kind) (rate(thalweg_request_outcomes_total{outcome="throttled"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests over {{ $labels.protocol }} keep being throttled ({{ $labels.kind }})"
          description: A quota or a limit is reached. Clients retry until their timeout.
          runbook: docs/runbooks/failed-requests.md
      - alert: ThalwegConnectionsRefused
        expr: sum by (service, node, port, limit) (rate(thalweg_rpc_server_limit_refusals_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.service }} {{ $labels.node }} keeps refusing clients on its {{ $labels.port }} port ({{ $labels.limit }})"
          description: A client has reached a limit of the port, such as the number of connections for one address.
          runbook: docs/runbooks/failed-requests.md
      - alert: ThalwegSlowProduce
        expr: histogram_quantile(0.99, sum by (node, protocol, le) (rate(thalweg_request_duration_seconds_bucket{operation=~"Produce|ProduceStream"}[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One write in a hundred over {{ $labels.protocol }} takes {{ $value | humanizeDuration }} or longer on broker {{ $labels.node }}"
          description: Usually a disk is slow, or a follower delays the high watermark. Quotas and slow uploads count too.
          runbook: docs/runbooks/slow-produce.md
      - alert: ThalwegCertificateExpires
        expr: thalweg_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: After that, nobody can open a connection to this server. thalweg cluster health names the certificate.
          runbook: docs/runbooks/certificate-expires.md
