# promtool test rules: that the alerts fire when they should, and not before.
rule_files:
  - ../alerts.yaml
evaluation_interval: 1m
tests:
  - name: one controller leads
    interval: 1m
    input_series:
      - {series: 'thalweg_controller_active{node="1"}', values: '1x30'}
      - {series: 'thalweg_controller_active{node="2"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: ThalwegNoActiveController}
  - name: none leads
    interval: 1m
    input_series:
      - {series: 'thalweg_controller_active{node="1"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ThalwegNoActiveController
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "0 controllers lead, there should be exactly one"
              description: Metadata cannot change, and nothing fails over. Produce and fetch go on.
              runbook: docs/runbooks/no-active-controller.md
  - name: records of two partitions are damaged, then copied again
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_problems{node="1",kind="damaged_data"}', values: '0x5 2x10 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegDamagedData}
      - eval_time: 10m
        alertname: ThalwegDamagedData
        exp_alerts:
          - exp_labels: {severity: critical, node: "1", kind: damaged_data}
            exp_annotations:
              summary: Records of 2 partitions are damaged or missing on broker 1
              description: No other replica that answers has these records. They cannot be read until one does.
              runbook: docs/runbooks/damaged-data.md
      - {eval_time: 20m, alertname: ThalwegDamagedData}
  - name: a controller dies, comes back, and another one leads meanwhile
    interval: 1m
    input_series:
      - {series: 'thalweg_raft_voter_heard{node="1",voter="2"}', values: '1x10 _x30'}
      - {series: 'thalweg_raft_voter_heard{node="1",voter="3"}', values: '1x5 0x5 _x30'}
      - {series: 'thalweg_raft_voter_heard{node="2",voter="1"}', values: '_x10 1x30'}
      - {series: 'thalweg_raft_voter_heard{node="2",voter="3"}', values: '_x10 0x10 1x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegControllerGone}
      - eval_time: 15m
        alertname: ThalwegControllerGone
        exp_alerts:
          - exp_labels: {severity: warning, voter: "3"}
            exp_annotations:
              summary: "Controller 3 does not answer the leading controller"
              description: The cluster has one controller less. If a majority is missing, metadata cannot change and nothing fails over.
              runbook: docs/runbooks/controller-gone.md
      - {eval_time: 25m, alertname: ThalwegControllerGone}
  - name: 20 % of a disk are left, then 10 %
    interval: 1m
    input_series:
      - {series: 'thalweg_log_directory_available_bytes{node="1",directory="/d"}', values: '20x20 10x20'}
      - {series: 'thalweg_log_directory_capacity_bytes{node="1",directory="/d"}', values: '100x40'}
    alert_rule_test:
      - {eval_time: 19m, alertname: ThalwegLogDirectoryNearlyFull}
      - eval_time: 30m
        alertname: ThalwegLogDirectoryNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", directory: /d}
            exp_annotations:
              summary: "Broker 1 has 10% left in /d"
              description: When the disk is full, other replicas lead its partitions. Partitions without another replica cannot be written.
              runbook: docs/runbooks/log-directory-full.md
  - name: a disk is full, and two brokers do not reach a third
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_problems{node="1",kind="full_disk"}', values: '0x10 1x10 0x10'}
      - {series: 'thalweg_broker_problems{node="2",kind="unreachable"}', values: '0x10 1x10 0x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegLogDirectoryFull}
      - eval_time: 15m
        alertname: ThalwegLogDirectoryFull
        exp_alerts:
          - exp_labels: {severity: critical, node: "1", kind: full_disk}
            exp_annotations:
              summary: "Broker 1 has a full disk"
              description: The broker accepts no records there. Its partitions have one replica less in sync, and partitions without another replica cannot be written.
              runbook: docs/runbooks/log-directory-full.md
      - eval_time: 15m
        alertname: ThalwegBrokersCutOff
        exp_alerts:
          - exp_labels: {severity: critical, node: "2", kind: unreachable}
            exp_annotations:
              summary: "Broker 2 does not reach other brokers (1)"
              description: The broker copies nothing from them, so partitions have fewer replicas in sync.
              runbook: docs/runbooks/brokers-cut-off.md
      - {eval_time: 25m, alertname: ThalwegBrokersCutOff}
  - name: a log that cannot be compacted, until the broker is started again
    interval: 1m
    input_series:
      - {series: 'thalweg_log_uncleanable_partitions{node="1",topic="__consumer_offsets"}', values: '0x10 2x10 0x10'}
      - {series: 'thalweg_log_uncleanable_partitions{node="2",topic="__consumer_offsets"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegUncleanableLogs}
      - eval_time: 15m
        alertname: ThalwegUncleanableLogs
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", topic: __consumer_offsets}
            exp_annotations:
              summary: "2 partitions of __consumer_offsets cannot be compacted on broker 1"
              description: Their logs grow without limit. For __consumer_offsets this makes each takeover by another coordinator slower.
              runbook: docs/runbooks/uncleanable-logs.md
      - {eval_time: 25m, alertname: ThalwegUncleanableLogs}
  - name: the object store is down for half an hour
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_problems{node="1",kind="object_store"}', values: '1x30 0x10'}
      - {series: 'thalweg_store_upload_lag_seconds{node="1",topic="events"}', values: '0+60x30 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegObjectStoreProblem}
      - {eval_time: 20m, alertname: ThalwegUploadsBehind}
      - eval_time: 30m
        alertname: ThalwegObjectStoreProblem
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", kind: object_store}
            exp_annotations:
              summary: "Broker 1 has a problem with the object store"
              description: Data is not saved, read or deleted there, so a restore may be incomplete. `thalweg cluster health` names the cause.
              runbook: docs/runbooks/object-store.md
      - eval_time: 30m
        alertname: ThalwegUploadsBehind
        exp_alerts:
          - exp_labels: {severity: warning, topic: events}
            exp_annotations:
              summary: "A segment of events has waited 30m 0s for its upload"
              description: Its records are not in the object store, and they stay on the brokers' disks.
              runbook: docs/runbooks/object-store.md
      - {eval_time: 35m, alertname: ThalwegUploadsBehind}
  - name: the object store fails now and then for one broker, and always for another
    interval: 1m
    input_series:
      - {series: 'thalweg_store_failures_total{node="1"}', values: '0+1x40 40x10'}
      - {series: 'thalweg_broker_problems{node="1",kind="object_store"}', values: '0x50'}
      - {series: 'thalweg_store_failures_total{node="2"}', values: '0+6x50'}
      - {series: 'thalweg_broker_problems{node="2",kind="object_store"}', values: '1x50'}
    alert_rule_test:
      - {eval_time: 25m, alertname: ThalwegObjectStoreFailures}
      - eval_time: 35m
        alertname: ThalwegObjectStoreFailures
        exp_alerts:
          - exp_labels: {severity: warning, node: "1"}
            exp_annotations:
              summary: "Work with the object store fails again and again on broker 1"
              description: Uploads and reads of old records need retries, and are slow.
              runbook: docs/runbooks/object-store.md
      - {eval_time: 50m, alertname: ThalwegObjectStoreFailures}
  - name: a transaction that nobody ends
    interval: 1m
    input_series:
      - {series: 'thalweg_topic_transaction_idle_seconds{node="1",topic="events"}', values: '0+60x40'}
      - {series: 'thalweg_topic_transaction_idle_seconds{node="1",topic="orders"}', values: '0+60x10 0+60x10 0+60x10'}
    alert_rule_test:
      - {eval_time: 24m, alertname: ThalwegHangingTransaction}
      - eval_time: 30m
        alertname: ThalwegHangingTransaction
        exp_alerts:
          - exp_labels: {severity: warning, topic: events}
            exp_annotations:
              summary: "A transaction in events has been open without a record for 30m 0s"
              description: Consumers with read_committed get no new records of its partition.
              runbook: docs/runbooks/hanging-transactions.md
  - name: a transaction whose outcome nobody knows
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_problems{node="1",kind="unknown_outcome"}', values: '0 0 2x5'}
    alert_rule_test:
      - {eval_time: 2m, alertname: ThalwegUnknownOutcome}
      - eval_time: 4m
        alertname: ThalwegUnknownOutcome
        exp_alerts:
          - exp_labels: {severity: critical, node: "1", kind: unknown_outcome}
            exp_annotations:
              summary: "No coordinator knows the outcome of 2 open transactions on broker 1"
              description: Consumers with read_committed wait for them. thalweg cluster health names the command that ends them.
              runbook: docs/runbooks/hanging-transactions.md
  - name: one transaction times out, and later many
    interval: 1m
    input_series:
      - {series: 'thalweg_transactions_timed_out_total{node="1"}', values: '0x5 1x30 2+1x30'}
    alert_rule_test:
      - {eval_time: 22m, alertname: ThalwegTransactionsTimeOut}
      - eval_time: 60m
        alertname: ThalwegTransactionsTimeOut
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Transactions exceed their timeout again and again
              description: They are aborted. Until then, consumers with read_committed get no new records of their partitions.
              runbook: docs/runbooks/transaction-timeouts.md
  - name: an unclean election, and a controller that comes back to its count
    interval: 1m
    input_series:
      - {series: 'thalweg_unclean_leader_elections_total{node="1"}', values: '0x20 3x40'}
    alert_rule_test:
      - {eval_time: 19m, alertname: ThalwegUncleanElection}
      - eval_time: 30m
        alertname: ThalwegUncleanElection
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "About 3 partitions got a leader that may lack records"
              description: Acknowledged records may be lost. This happens only where a setting allows it or a user asked for it.
              runbook: docs/runbooks/unclean-election.md
      - {eval_time: 55m, alertname: ThalwegUncleanElection}
  - name: a group that is behind and catches up is left alone
    interval: 1m
    input_series:
      - {series: 'thalweg_group_lag_records{group="slow",topic="t"}', values: '200000+1000x90'}
      - {series: 'thalweg_group_lag_records{group="quick",topic="t"}', values: '900000-1000x90'}
    alert_rule_test:
      - eval_time: 60m
        alertname: ThalwegGroupLag
        exp_alerts:
          - exp_labels: {severity: warning, group: slow, topic: t}
            exp_annotations:
              summary: "Group slow is 260k records behind in t, and its lag grows"
              description: Its members read less than producers write, or they do not commit.
              runbook: docs/runbooks/group-lag.md
  - name: a budget that is nearly used up
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_budget_bytes{node="1",budget="produce"}', values: '95x20'}
      - {series: 'thalweg_broker_budget_bytes{node="1",budget="fetch"}', values: '5x20'}
      - {series: 'thalweg_broker_budget_limit_bytes{node="1",budget="produce"}', values: '100x20'}
      - {series: 'thalweg_broker_budget_limit_bytes{node="1",budget="fetch"}', values: '100x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ThalwegSaturated
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", budget: produce}
            exp_annotations:
              summary: "Broker 1 uses 95% of its memory budget produce"
              description: At the limit, streams are held back and unary calls are refused.
              runbook: docs/runbooks/saturation.md
  - name: a slow disk
    interval: 1m
    input_series:
      - {series: 'thalweg_log_flush_duration_seconds_bucket{node="1",directory="/d",le="0.5"}', values: '0+90x30'}
      - {series: 'thalweg_log_flush_duration_seconds_bucket{node="1",directory="/d",le="1"}', values: '0+100x30'}
      - {series: 'thalweg_log_flush_duration_seconds_bucket{node="1",directory="/d",le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: ThalwegSlowFlush
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", directory: /d}
            exp_annotations:
              summary: "One fdatasync in a hundred takes 950ms or longer on broker 1 in /d"
              description: Every write with acks=all to a partition in this directory waits for that.
              runbook: docs/runbooks/slow-flush.md
  - name: a clock that is behind until somebody sets it
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_clock_difference_seconds{service="broker",node="1"}', values: '-90x20 0x20'}
      - {series: 'thalweg_broker_clock_difference_seconds{service="broker",node="2"}', values: '0.004x40'}
      - {series: 'thalweg_coordinator_clock_difference_seconds{service="coordinator",node="1"}', values: '3x40'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegWrongClock}
      - eval_time: 10m
        alertname: ThalwegWrongClock
        exp_alerts:
          - exp_labels: {severity: warning, service: broker, node: "1"}
            exp_annotations:
              summary: "The clocks of broker 1 and of the leading controller differ by 1m 30s"
              description: Records get wrong times, and may be kept for too long.
              runbook: docs/runbooks/wrong-clock.md
      - {eval_time: 30m, alertname: ThalwegWrongClock}
  - name: the balancer stalls briefly, and then through a change of the leading controller
    interval: 1m
    input_series:
      - {series: 'thalweg_controller_balancer_stalled{service="controller",node="1"}', values: '1x9 0x9 1x9 stale'}
      - {series: 'thalweg_controller_balancer_stalled{service="controller",node="2"}', values: '_x30 1x9 0x10'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegBalancerStalled}
      - {eval_time: 30m, alertname: ThalwegBalancerStalled}
      - eval_time: 37m
        alertname: ThalwegBalancerStalled
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The balancer cannot make necessary moves
              description: A drain, a repair or the relief of a disk does not progress. thalweg cluster balancer names the obstacle.
              runbook: docs/runbooks/balancer-stalled.md
      - {eval_time: 45m, alertname: ThalwegBalancerStalled}
  - name: a certificate ends within 14 days
    interval: 1m
    input_series:
      - {series: 'thalweg_tls_certificate_expiry_timestamp_seconds{instance="a"}', values: '87000x20'}
      - {series: 'thalweg_tls_certificate_expiry_timestamp_seconds{instance="b"}', values: '1300000x20'}
    alert_rule_test:
      - eval_time: 10m
        alertname: ThalwegCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: A certificate of a expires in 1d 0h 0m 0s
              description: After that, nobody can open a connection to this server. thalweg cluster health names the certificate.
              runbook: docs/runbooks/certificate-expires.md
  - name: a queue has an old record until it is done
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="mail",topic="jobs"}', values: '7200x20 0x10'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="quick",topic="jobs"}', values: '600x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegQueueRecordTooOld}
      - eval_time: 15m
        alertname: ThalwegQueueRecordTooOld
        exp_alerts:
          - exp_labels: {severity: warning, group: mail, topic: jobs}
            exp_annotations:
              summary: The oldest unfinished record of queue mail in jobs is 2h 0m 0s old
              description: Its workers are too few or have stopped, or one record fails or stays locked for long.
              runbook: docs/runbooks/queues.md
      - {eval_time: 25m, alertname: ThalwegQueueRecordTooOld}
  - name: records wait in a queue without workers, but not in queues whose workers poll
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_backlog_records{group="mail",topic="jobs"}', values: '40x30'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="mail",topic="jobs"}', values: '400+60x30'}
      - {series: 'thalweg_queue_workers{group="mail"}', values: '0x20 1x10'}
      - {series: 'thalweg_queue_records{group="mail",topic="jobs",state="locked"}', values: '0x30'}
      - {series: 'thalweg_queue_backlog_records{group="busy",topic="jobs"}', values: '40x30'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="busy",topic="jobs"}', values: '400x30'}
      - {series: 'thalweg_queue_workers{group="busy"}', values: '2x30'}
      - {series: 'thalweg_queue_records{group="busy",topic="jobs",state="locked"}', values: '0x30'}
      - {series: 'thalweg_queue_backlog_records{group="polled",topic="jobs"}', values: '40x30'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="polled",topic="jobs"}', values: '400x30'}
      - {series: 'thalweg_queue_workers{group="polled"}', values: '0x30'}
      - {series: 'thalweg_queue_records{group="polled",topic="jobs",state="locked"}', values: '0x4 1 0x4 1 0x4 1 0x4 1 0x4 1'}
      - {series: 'thalweg_queue_backlog_records{group="fresh",topic="jobs"}', values: '3x30'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="fresh",topic="jobs"}', values: '2x30'}
      - {series: 'thalweg_queue_workers{group="fresh"}', values: '0x30'}
      - {series: 'thalweg_queue_records{group="fresh",topic="jobs",state="locked"}', values: '0x30'}
      - {series: 'thalweg_queue_backlog_records{group="pausing",topic="jobs"}', values: '0x30'}
      - {series: 'thalweg_queue_oldest_record_age_seconds{group="pausing",topic="jobs"}', values: '400x30'}
      - {series: 'thalweg_queue_workers{group="pausing"}', values: '0x30'}
      - {series: 'thalweg_queue_records{group="pausing",topic="jobs",state="locked"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegQueueWithoutWorkers}
      - eval_time: 15m
        alertname: ThalwegQueueWithoutWorkers
        exp_alerts:
          - exp_labels: {severity: warning, group: mail, topic: jobs}
            exp_annotations:
              summary: 40 records of jobs wait in queue mail, which has no worker
              description: No worker is connected, no record is locked, and the oldest record is older than 5 minutes.
              runbook: docs/runbooks/queues.md
      - {eval_time: 25m, alertname: ThalwegQueueWithoutWorkers}
  - name: records die while their queue moves, and neither a move nor a lower count is a death
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_dead_records_total{group="mail",topic="jobs",node="1"}', values: '5x9 stale'}
      - {series: 'thalweg_queue_dead_records_total{group="mail",topic="jobs",node="2"}', values: '_x10 8x30'}
      - {series: 'thalweg_queue_dead_records_total{group="moved",topic="jobs",node="1"}', values: '5x9 stale'}
      - {series: 'thalweg_queue_dead_records_total{group="moved",topic="jobs",node="2"}', values: '_x10 5x30'}
      - {series: 'thalweg_queue_dead_records_total{group="reset",topic="jobs"}', values: '9x9 4x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegQueueRecordsDie}
      - eval_time: 12m
        alertname: ThalwegQueueRecordsDie
        exp_alerts:
          - exp_labels: {severity: warning, group: mail, topic: jobs}
            exp_annotations:
              summary: 3 records of jobs have died in queue mail within 15 minutes
              description: A worker has rejected them, or their last delivery has failed. They are not delivered again until someone sends them back.
              runbook: docs/runbooks/queues.md
      - {eval_time: 30m, alertname: ThalwegQueueRecordsDie}
  - name: records expire before they are done
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_expired_records_total{group="mail",topic="jobs"}', values: '0x9 50x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegQueueRecordsExpire}
      - eval_time: 12m
        alertname: ThalwegQueueRecordsExpire
        exp_alerts:
          - exp_labels: {severity: critical, group: mail, topic: jobs}
            exp_annotations:
              summary: 50 records of jobs have expired in queue mail within 15 minutes
              description: Retention, a trim or compaction has deleted them before a worker finished them. They are lost for this queue.
              runbook: docs/runbooks/queues.md
      - {eval_time: 30m, alertname: ThalwegQueueRecordsExpire}
  - name: retention waits for a queue that is far behind
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_problems{node="1",kind="held_retention"}', values: '1x20 0x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegRetentionHeld}
      - eval_time: 12m
        alertname: ThalwegRetentionHeld
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", kind: held_retention}
            exp_annotations:
              summary: Broker 1 keeps old records for a queue or group that is behind
              description: A queue or group is so far behind that it will miss jobs or tombstones, a queue does not read the topic, or no coordinator answers. thalweg cluster health names the cause.
              runbook: docs/runbooks/queues.md
      - {eval_time: 30m, alertname: ThalwegRetentionHeld}
  - name: the memory for message ids is full for a moment
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_message_id_refusals_total{node="1"}', values: '0x9 7x30'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegMessageIdsRefused}
      - eval_time: 12m
        alertname: ThalwegMessageIdsRefused
        exp_alerts:
          - exp_labels: {severity: critical, node: "1"}
            exp_annotations:
              summary: Broker 1 refuses writes with new message ids
              description: The memory for the ids within their deduplication window is full. Writes without an id are not affected.
              runbook: docs/runbooks/queues.md
      - {eval_time: 30m, alertname: ThalwegMessageIdsRefused}
  - name: a problem of a queue lasts, and another one passes
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_has_problem{group="mail",topic="jobs"}', values: '1x20'}
      - {series: 'thalweg_queue_has_problem{group="quick",topic="jobs"}', values: '0x7 1x2 0x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegQueueProblem}
      - eval_time: 10m
        alertname: ThalwegQueueProblem
        exp_alerts:
          - exp_labels: {severity: critical, group: mail, topic: jobs}
            exp_annotations:
              summary: Queue mail has a problem in jobs
              description: The queue cannot read a partition, cannot write its dead letters, or is at a limit. thalweg queue describe names the cause.
              runbook: docs/runbooks/queues.md
  - name: delayed records stay late while their leader moves, and others are late briefly or slightly
    interval: 1m
    input_series:
      - {series: 'thalweg_delayed_lateness_seconds{topic="reminders",node="1"}', values: '120x2 stale'}
      - {series: 'thalweg_delayed_lateness_seconds{topic="reminders",node="2"}', values: '0x2 120x7 0x5'}
      - {series: 'thalweg_delayed_lateness_seconds{topic="brief",node="1"}', values: '0x2 90x3 0x10'}
      - {series: 'thalweg_delayed_lateness_seconds{topic="slight",node="1"}', values: '40x15'}
      - {series: 'thalweg_delayed_lateness_seconds{topic="slight",node="2"}', values: '40x15'}
    alert_rule_test:
      - {eval_time: 4m, alertname: ThalwegDelayedRecordsLate}
      - eval_time: 6m
        alertname: ThalwegDelayedRecordsLate
        exp_alerts:
          - exp_labels: {severity: warning, topic: reminders}
            exp_annotations:
              summary: Delayed records of reminders are 2m 0s late
              description: They stay stored. A partition lacks a leader or in-sync replicas, a disk is full, a clock is wrong, or delay.max.rate slows the delivery.
              runbook: docs/runbooks/delayed-records.md
      - {eval_time: 12m, alertname: ThalwegDelayedRecordsLate}
  - name: undeliverable records on two brokers are cancelled
    interval: 1m
    input_series:
      - {series: 'thalweg_delayed_undeliverable_records{topic="gone",node="1"}', values: '3x20 stale'}
      - {series: 'thalweg_delayed_undeliverable_records{topic="gone",node="2"}', values: '4x20 stale'}
      - {series: 'thalweg_delayed_undeliverable_records{topic="reminders",node="1"}', values: '0x25'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ThalwegDelayedRecordsUndeliverable}
      - eval_time: 16m
        alertname: ThalwegDelayedRecordsUndeliverable
        exp_alerts:
          - exp_labels: {severity: warning, topic: gone}
            exp_annotations:
              summary: 7 delayed records of gone cannot be delivered
              description: Their topic is deleted or set aside. They stay until they are cancelled, or the topic is restored.
              runbook: docs/runbooks/delayed-records.md
      - {eval_time: 22m, alertname: ThalwegDelayedRecordsUndeliverable}
  - name: requests keep failing on one port, and fail once on another
    interval: 1m
    input_series:
      - {series: 'thalweg_request_outcomes_total{protocol="kafka",kind="write",outcome="failed"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_request_outcomes_total{protocol="grpc",kind="write",outcome="failed"}', values: '0x5 500x35'}
      - {series: 'thalweg_request_outcomes_total{protocol="http",kind="write",outcome="retry"}', values: '0+1x20 20x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegRequestsFail}
      - eval_time: 17m
        alertname: ThalwegRequestsFail
        exp_alerts:
          - exp_labels: {severity: critical, protocol: kafka, kind: write}
            exp_annotations:
              summary: "Requests over kafka keep failing (write)"
              description: The cause is in the cluster, such as a missing leader, too few in-sync replicas or a timeout.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 30m, alertname: ThalwegRequestsFail}
  - name: one write is refused
    interval: 1m
    input_series:
      - {series: 'thalweg_request_outcomes_total{protocol="http",kind="write",outcome="refused"}', values: '0x5 1x30'}
      - {series: 'thalweg_request_outcomes_total{protocol="grpc",kind="other",outcome="refused"}', values: '0+1x20 20x20'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegWritesRefused}
      - eval_time: 6m
        alertname: ThalwegWritesRefused
        exp_alerts:
          - exp_labels: {severity: warning, protocol: http}
            exp_annotations:
              summary: "Writes over http were refused within 15 minutes"
              description: Their records were not stored, and the producer may have dropped them. The broker's log names the client and the error.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 25m, alertname: ThalwegWritesRefused}
  - name: reads keep being refused
    interval: 1m
    input_series:
      - {series: 'thalweg_request_outcomes_total{protocol="http",kind="read",outcome="refused"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_request_outcomes_total{protocol="grpc",kind="read",outcome="refused"}', values: '0x5 500x35'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegReadsRefused}
      - eval_time: 17m
        alertname: ThalwegReadsRefused
        exp_alerts:
          - exp_labels: {severity: warning, protocol: http}
            exp_annotations:
              summary: "Reads over http keep being refused"
              description: A consumer repeats an invalid request, for example for a topic that does not exist.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 30m, alertname: ThalwegReadsRefused}
  - name: a client keeps asking for a missing topic
    interval: 1m
    input_series:
      - {series: 'thalweg_request_errors_total{protocol="kafka",operation="Metadata",code="UNKNOWN_TOPIC"}', values: '0+1x20 20x20'}
      # This client has started shortly before its topic was created.
      - {series: 'thalweg_request_errors_total{protocol="grpc",operation="Metadata",code="UNKNOWN_TOPIC"}', values: '0x5 500x35'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ThalwegTopicMissing}
      - eval_time: 22m
        alertname: ThalwegTopicMissing
        exp_alerts:
          - exp_labels: {severity: warning, protocol: kafka}
            exp_annotations:
              summary: "Clients keep asking over kafka for a topic that does not exist"
              description: A producer drops its records after its timeout. The broker's log names the client and the topic.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 35m, alertname: ThalwegTopicMissing}
  - name: requests keep being denied
    interval: 1m
    input_series:
      - {series: 'thalweg_request_outcomes_total{protocol="kafka",kind="other",outcome="denied"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_request_outcomes_total{protocol="grpc",kind="read",outcome="denied"}', values: '0x5 500x35'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegRequestsDenied}
      - eval_time: 17m
        alertname: ThalwegRequestsDenied
        exp_alerts:
          - exp_labels: {severity: warning, protocol: kafka}
            exp_annotations:
              summary: "Requests over kafka keep being denied"
              description: A client lacks a valid credential or a permission. The audit log names it.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 30m, alertname: ThalwegRequestsDenied}
  - name: requests keep being throttled
    interval: 1m
    input_series:
      - {series: 'thalweg_request_outcomes_total{protocol="grpc",kind="write",outcome="throttled"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_request_outcomes_total{protocol="http",kind="write",outcome="throttled"}', values: '0x5 500x35'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegRequestsThrottled}
      - eval_time: 17m
        alertname: ThalwegRequestsThrottled
        exp_alerts:
          - exp_labels: {severity: warning, protocol: grpc, kind: write}
            exp_annotations:
              summary: "Requests over grpc keep being throttled (write)"
              description: A quota or a limit is reached. Clients retry until their timeout.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 30m, alertname: ThalwegRequestsThrottled}
  - name: an address has too many connections
    interval: 1m
    input_series:
      - {series: 'thalweg_rpc_server_limit_refusals_total{service="broker",node="1",port="public",limit="connections"}', values: '0+1x20 20x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegConnectionsRefused}
      - eval_time: 17m
        alertname: ThalwegConnectionsRefused
        exp_alerts:
          - exp_labels: {severity: warning, service: broker, node: "1", port: public, limit: connections}
            exp_annotations:
              summary: "broker 1 keeps refusing clients on its public port (connections)"
              description: A client has reached a limit of the port, such as the number of connections for one address.
              runbook: docs/runbooks/failed-requests.md
      - {eval_time: 30m, alertname: ThalwegConnectionsRefused}
  - name: writes are slow, and long polls do not count
    interval: 1m
    input_series:
      - {series: 'thalweg_request_duration_seconds_bucket{node="1",protocol="kafka",operation="Produce",le="10"}', values: '0x40'}
      - {series: 'thalweg_request_duration_seconds_bucket{node="1",protocol="kafka",operation="Produce",le="+Inf"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_request_duration_seconds_bucket{node="1",protocol="grpc",operation="Fetch",le="10"}', values: '0x40'}
      - {series: 'thalweg_request_duration_seconds_bucket{node="1",protocol="grpc",operation="Fetch",le="+Inf"}', values: '0+1x20 20x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegSlowProduce}
      - eval_time: 17m
        alertname: ThalwegSlowProduce
        exp_alerts:
          - exp_labels: {severity: warning, node: "1", protocol: kafka}
            exp_annotations:
              summary: "One write in a hundred over kafka takes 10s or longer on broker 1"
              description: Usually a disk is slow, or a follower delays the high watermark. Quotas and slow uploads count too.
              runbook: docs/runbooks/slow-produce.md
      - {eval_time: 30m, alertname: ThalwegSlowProduce}
  - name: delayed records approach a limit
    interval: 1m
    input_series:
      - {series: 'thalweg_delayed_limit_ratio{topic="mails",node="1"}', values: '0.5x9 0.9x10 0.1x10'}
      - {series: 'thalweg_delayed_limit_ratio{topic="mails",node="2"}', values: '0.5x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegDelayedRecordsNearLimit}
      - eval_time: 17m
        alertname: ThalwegDelayedRecordsNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, topic: mails}
            exp_annotations:
              summary: "Delayed records of mails use 90% of a limit"
              description: At the limit, delayed writes are refused with DELAY_LIMIT_REACHED.
              runbook: docs/runbooks/delayed-records.md
      - {eval_time: 25m, alertname: ThalwegDelayedRecordsNearLimit}
  - name: validation refuses one write
    interval: 1m
    input_series:
      - {series: 'thalweg_schema_validation_refusals_total{topic="orders",reason="invalid"}', values: '0x5 1x30'}
      # Producers retry these.
      - {series: 'thalweg_schema_validation_refusals_total{topic="retried",reason="undecided"}', values: '0x5 1x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegSchemaValidationRefuses}
      - eval_time: 6m
        alertname: ThalwegSchemaValidationRefuses
        exp_alerts:
          - exp_labels: {severity: warning, topic: orders}
            exp_annotations:
              summary: "Schema validation has refused writes to orders within 15 minutes"
              description: The records name no schema of the topic, or do not fit it.
              runbook: docs/runbooks/schemas.md
      - {eval_time: 25m, alertname: ThalwegSchemaValidationRefuses}
  - name: the registry fills
    interval: 1m
    input_series:
      - {series: 'thalweg_schema_registry_bytes{node="1"}', values: '50x9 90x10 10x10'}
      - {series: 'thalweg_schema_registry_limit_bytes{node="1"}', values: '100x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegSchemaRegistryNearlyFull}
      - eval_time: 17m
        alertname: ThalwegSchemaRegistryNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The schema registry is 90% full"
              description: A full registry refuses new versions. thalweg schema usage shows the largest subjects.
              runbook: docs/runbooks/schemas.md
      - {eval_time: 25m, alertname: ThalwegSchemaRegistryNearlyFull}
  - name: message ids approach the limit of one partition
    interval: 1m
    input_series:
      - {series: 'thalweg_broker_message_ids{node="1"}', values: '30x9 45x10 10x10'}
      - {series: 'thalweg_broker_message_ids_limit{node="1"}', values: '100x30'}
    alert_rule_test:
      - {eval_time: 9m, alertname: ThalwegMessageIdsNearLimit}
      - eval_time: 17m
        alertname: ThalwegMessageIdsNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, node: "1"}
            exp_annotations:
              summary: "Broker 1 uses 45% of its memory for message ids"
              description: From 50% on, it can refuse new ids for its busiest partition.
              runbook: docs/runbooks/queues.md
      - {eval_time: 25m, alertname: ThalwegMessageIdsNearLimit}
  - name: most deliveries fail in one queue, and few in another
    interval: 1m
    input_series:
      - {series: 'thalweg_queue_retried_records_total{group="mail",topic="jobs"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_queue_accepted_records_total{group="mail",topic="jobs"}', values: '0x40'}
      - {series: 'thalweg_queue_retried_records_total{group="busy",topic="jobs"}', values: '0+1x20 20x20'}
      - {series: 'thalweg_queue_accepted_records_total{group="busy",topic="jobs"}', values: '0+9x40'}
    alert_rule_test:
      - {eval_time: 14m, alertname: ThalwegQueueDeliveriesFail}
      - eval_time: 17m
        alertname: ThalwegQueueDeliveriesFail
        exp_alerts:
          - exp_labels: {severity: warning, group: mail, topic: jobs}
            exp_annotations:
              summary: "Most deliveries of jobs fail in queue mail"
              description: Workers release the records, or their locks expire. A record dies after its last delivery.
              runbook: docs/runbooks/queues.md
      - {eval_time: 35m, alertname: ThalwegQueueDeliveriesFail}
  - name: records die before the first sample of a new queue
    interval: 1m
    input_series:
      - {series: 'thalweg_coordinator_shards', values: '1x60'}
      - {series: 'thalweg_queue_dead_records_total{group="new",topic="jobs"}', values: '_x30 2x30'}
      - {series: 'thalweg_queue_dead_records_total{group="old",topic="jobs"}', values: '7x60'}
      - {series: 'thalweg_queue_dead_records_total{group="unserved",topic="jobs"}', values: '7x5 stale _x23 7x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegQueueRecordsDie}
      - {eval_time: 29m, alertname: ThalwegQueueRecordsDie}
      - eval_time: 31m
        alertname: ThalwegQueueRecordsDie
        exp_alerts:
          - exp_labels: {severity: warning, group: new, topic: jobs}
            exp_annotations:
              summary: "2 records of jobs have died in queue new within 15 minutes"
              description: A worker has rejected them, or their last delivery has failed. They are not delivered again until someone sends them back.
              runbook: docs/runbooks/queues.md
      - {eval_time: 46m, alertname: ThalwegQueueRecordsDie}
  - name: records expire before the first sample of a new queue
    interval: 1m
    input_series:
      - {series: 'thalweg_coordinator_shards', values: '1x60'}
      - {series: 'thalweg_queue_expired_records_total{group="new",topic="jobs"}', values: '_x30 2x30'}
      - {series: 'thalweg_queue_expired_records_total{group="old",topic="jobs"}', values: '7x60'}
      - {series: 'thalweg_queue_expired_records_total{group="unserved",topic="jobs"}', values: '7x5 stale _x23 7x30'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegQueueRecordsExpire}
      - {eval_time: 29m, alertname: ThalwegQueueRecordsExpire}
      - eval_time: 31m
        alertname: ThalwegQueueRecordsExpire
        exp_alerts:
          - exp_labels: {severity: critical, group: new, topic: jobs}
            exp_annotations:
              summary: "2 records of jobs have expired in queue new within 15 minutes"
              description: Retention, a trim or compaction has deleted them before a worker finished them. They are lost for this queue.
              runbook: docs/runbooks/queues.md
      - {eval_time: 46m, alertname: ThalwegQueueRecordsExpire}
  - name: restore points fail for half an hour
    interval: 1m
    input_series:
      - {series: 'thalweg_backup_age_seconds{node="1"}', values: '0+60x29 0x10'}
      - {series: 'thalweg_backup_age_seconds{node="2"}', values: '0+60x29 0x10'}
      - {series: 'thalweg_backup_interval_seconds{node="1"}', values: '300x40'}
      - {series: 'thalweg_backup_interval_seconds{node="2"}', values: '300x40'}
      - {series: 'thalweg_broker_problems{node="1",kind="backup"}', values: '0x15 1x13 0x10'}
    alert_rule_test:
      - {eval_time: 17m, alertname: ThalwegBackupTooOld}
      - eval_time: 18m
        alertname: ThalwegBackupTooOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The cluster has no recent complete restore point
              description: A disaster would now lose more than three intervals of data. `thalweg cluster health` names the cause.
              runbook: docs/runbooks/backup-too-old.md
      - {eval_time: 30m, alertname: ThalwegBackupTooOld}
  - name: a broker with old metadata reports an old restore point
    interval: 1m
    input_series:
      - {series: 'thalweg_backup_age_seconds{node="1"}', values: '60x40'}
      - {series: 'thalweg_backup_age_seconds{node="2"}', values: '0+60x40'}
      - {series: 'thalweg_backup_interval_seconds{node="1"}', values: '300x40'}
      - {series: 'thalweg_backup_interval_seconds{node="2"}', values: '300x40'}
    alert_rule_test:
      - {eval_time: 40m, alertname: ThalwegBackupTooOld}
  - name: restore points have no schedule
    interval: 1m
    input_series:
      - {series: 'thalweg_backup_age_seconds{node="1"}', values: '86400+60x40'}
      - {series: 'thalweg_broker_problems{node="1",kind="backup"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 40m, alertname: ThalwegBackupTooOld}
  - name: a new cluster has no topics for two hours, and then its first restore point fails
    interval: 1m
    input_series:
      - {series: 'thalweg_backup_interval_seconds{node="1"}', values: '300x160'}
      - {series: 'thalweg_backup_interval_seconds{node="2"}', values: '300x160'}
      - {series: 'thalweg_broker_problems{node="1",kind="backup"}', values: '0x134 1x14 0x10'}
      - {series: 'thalweg_broker_problems{node="2",kind="backup"}', values: '0x160'}
      - {series: 'thalweg_backup_age_seconds{node="1"}', values: '_x150 0+60x10'}
    alert_rule_test:
      - {eval_time: 136m, alertname: ThalwegBackupTooOld}
      - eval_time: 137m
        alertname: ThalwegBackupTooOld
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The cluster has no recent complete restore point
              description: A disaster would now lose more than three intervals of data. `thalweg cluster health` names the cause.
              runbook: docs/runbooks/backup-too-old.md
      - {eval_time: 150m, alertname: ThalwegBackupTooOld}
  - name: the source of a mirror freezes for 20 minutes, so its lag in records stays 0
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_lag_records{node="1",mirror="old"}', values: '0x30'}
      - {series: 'thalweg_mirror_lag_seconds{node="1",mirror="old"}', values: '0+60x20 0x9'}
      - {series: 'thalweg_mirror_lag_seconds{node="2",mirror="old"}', values: '0+60x20 0x9'}
      - {series: 'thalweg_mirror_offsets_age_seconds{node="1",mirror="old"}', values: '0+60x20 1x9'}
      - {series: 'thalweg_mirror_topics{node="1",mirror="old",state="paused"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 6m, alertname: ThalwegMirrorBehind}
      - eval_time: 7m
        alertname: ThalwegMirrorBehind
        exp_alerts:
          - exp_labels: {severity: warning, mirror: old}
            exp_annotations:
              summary: Mirror old is 7m 0s behind its source
              description: A failover now would lose the records of that time. The copy is too slow or has stopped. `thalweg mirror describe` names the topics.
              runbook: docs/runbooks/mirrors.md
      - {eval_time: 10m, alertname: ThalwegMirrorOffsetsOld}
      - eval_time: 11m
        alertname: ThalwegMirrorOffsetsOld
        exp_alerts:
          - exp_labels: {severity: warning, mirror: old}
            exp_annotations:
              summary: The group offsets of mirror old are 11m 0s old
              description: After a failover, groups would read records again. A lagging partition or an open transaction at the source delays the offsets of all groups.
              runbook: docs/runbooks/mirrors.md
      - {eval_time: 21m, alertname: ThalwegMirrorBehind}
      - {eval_time: 21m, alertname: ThalwegMirrorOffsetsOld}
  - name: a mirror loses the right to read one topic, which broker 2 leads
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_lag_seconds{node="1",mirror="old"}', values: '0x20'}
      - {series: 'thalweg_mirror_lag_seconds{node="2",mirror="old"}', values: '0+60x10 0x9'}
      - {series: 'thalweg_broker_problems{node="1",kind="mirror"}', values: '0x20'}
      - {series: 'thalweg_broker_problems{node="2",kind="mirror"}', values: '0 1x9 0x9'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegMirrorProblem}
      - eval_time: 6m
        alertname: ThalwegMirrorProblem
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: A mirror has a problem or a warning
              description: It cannot copy something, or its copy lacks something. `thalweg cluster health` names the mirror and the cause.
              runbook: docs/runbooks/mirrors.md
      - eval_time: 7m
        alertname: ThalwegMirrorBehind
        exp_alerts:
          - exp_labels: {severity: warning, mirror: old}
            exp_annotations:
              summary: Mirror old is 7m 0s behind its source
              description: A failover now would lose the records of that time. The copy is too slow or has stopped. `thalweg mirror describe` names the topics.
              runbook: docs/runbooks/mirrors.md
      - {eval_time: 11m, alertname: ThalwegMirrorProblem}
      - {eval_time: 11m, alertname: ThalwegMirrorBehind}
  - name: a busy mirror lags for a moment, and a transaction at the source stays open for some minutes
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_lag_records{node="1",mirror="old"}', values: '100000x20'}
      - {series: 'thalweg_mirror_lag_seconds{node="1",mirror="old"}', values: '2x4 61 120 180 90 2x11'}
      - {series: 'thalweg_mirror_offsets_age_seconds{node="1",mirror="old"}', values: '0+60x9 1x10'}
      - {series: 'thalweg_broker_problems{node="1",kind="mirror"}', values: '0x4 1x2 0x12'}
    alert_rule_test:
      - {eval_time: 8m, alertname: ThalwegMirrorBehind}
      - {eval_time: 9m, alertname: ThalwegMirrorOffsetsOld}
      - {eval_time: 7m, alertname: ThalwegMirrorProblem}
  - name: two topics of a mirror fail, and are copied again
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_topics{node="1",mirror="old",state="failed"}', values: '0x4 2x9 0x5'}
      - {series: 'thalweg_mirror_topics{node="1",mirror="old",state="mirroring"}', values: '9x4 7x9 9x5'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ThalwegMirrorTopicsFailed}
      - eval_time: 6m
        alertname: ThalwegMirrorTopicsFailed
        exp_alerts:
          - exp_labels: {severity: critical, mirror: old}
            exp_annotations:
              summary: 2 topics of mirror old have failed
              description: They are no longer copied, and they stay failed until you act. `thalweg mirror describe` names the cause.
              runbook: docs/runbooks/mirrors.md
      - {eval_time: 15m, alertname: ThalwegMirrorTopicsFailed}
  - name: a paused mirror raises only its own alert
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_topics{node="1",mirror="old",state="paused"}', values: '9x70'}
      - {series: 'thalweg_mirror_lag_seconds{node="2",mirror="old"}', values: '0+60x70'}
      - {series: 'thalweg_mirror_offsets_age_seconds{node="1",mirror="old"}', values: '0+60x70'}
    alert_rule_test:
      - {eval_time: 59m, alertname: ThalwegMirrorPaused}
      - eval_time: 60m
        alertname: ThalwegMirrorPaused
        exp_alerts:
          - exp_labels: {severity: warning, mirror: old}
            exp_annotations:
              summary: Mirror old is paused
              description: It copies nothing, and the source may delete records before they are copied.
              runbook: docs/runbooks/mirrors.md
      - {eval_time: 60m, alertname: ThalwegMirrorBehind}
      - {eval_time: 60m, alertname: ThalwegMirrorOffsetsOld}
  - name: a paused mirror does not hide the lag of another
    interval: 1m
    input_series:
      - {series: 'thalweg_mirror_topics{node="1",mirror="other",state="paused"}', values: '9x20'}
      - {series: 'thalweg_mirror_lag_seconds{node="1",mirror="other"}', values: '0+60x20'}
      - {series: 'thalweg_mirror_topics{node="1",mirror="old",state="paused"}', values: '0x20'}
      - {series: 'thalweg_mirror_lag_seconds{node="1",mirror="old"}', values: '90x20'}
    alert_rule_test:
      - eval_time: 20m
        alertname: ThalwegMirrorBehind
        exp_alerts:
          - exp_labels: {severity: warning, mirror: old}
            exp_annotations:
              summary: Mirror old is 1m 30s behind its source
              description: A failover now would lose the records of that time. The copy is too slow or has stopped. `thalweg mirror describe` names the topics.
              runbook: docs/runbooks/mirrors.md
