# Alerts for Flotilla. Each cluster is one job whose name begins with "flotilla": see docs/operate/monitor.md.
# `summary` says what has happened and what to do, and `manual` gives the page with further steps.
#
# Only the leading manager reports flotilla_cluster_*, and only a group's coordinator reports its lag. The rules drop the
# label `instance` of these series, so that an alert survives a failover, and `keep_firing_for` bridges the gap until
# the next node is scraped. The file needs Prometheus 2.42 or later.
groups:
  - name: flotilla-availability
    rules:
      - alert: FlotillaNodeDown
        expr: up{job=~"flotilla.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not respond. Start the node, and check its log to see why it stopped."

      - alert: FlotillaNodeAway
        expr: max by (job) (flotilla_cluster_brokers_away + flotilla_cluster_managers_away) > 0
        for: 1m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The leading manager cannot reach {{ $value }} of the nodes. `flotilla cluster status` lists them. Start those nodes, or check the network."

      - alert: FlotillaNodeUnhealthy
        expr: flotilla_healthy == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot serve requests. Read its /healthz for the reason and the remedy."

      - alert: FlotillaNoManagerLeads
        expr: count by (job) (up{job=~"flotilla.*"}) unless on (job) flotilla_cluster_partitions
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "There is no leading manager. Clients can still produce and consume, but nothing is created or repaired. Start a majority of the managers."

      - alert: FlotillaPartitionsWithoutMajority
        expr: max by (job) (flotilla_cluster_partitions_without_majority) > 0
        for: 10s
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions reject writes, because a majority of their replicas is unavailable or has no free disk space. `flotilla cluster status` lists the brokers to restart and the disks that are full."
          manual: docs/operate/recover.md

      - alert: FlotillaPartitionsWithoutLeader
        expr: max by (job) (flotilla_cluster_partitions_without_leader - flotilla_cluster_partitions_without_majority) > 0
        for: 10s
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are offline although a majority of their replicas is up. Run `flotilla cluster partitions --problems`, and read the logs of their brokers."

      - alert: FlotillaPartitionsUnderReplicated
        expr: max by (job) (flotilla_cluster_partitions_without_all_copies) > 0
        for: 15m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions are under-replicated: a replica is unavailable or out of sync. Run `flotilla cluster status`."

      - alert: FlotillaCopiesPaused
        expr: max by (job) (flotilla_cluster_partitions_without_all_copies) > 0 and on (job) flotilla_cluster_copies_paused == 1
        for: 5m
        keep_firing_for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions are under-replicated, and no lost replica is replaced while copies are paused. Run `flotilla cluster config reset replica.copy.rate`."
          manual: docs/operate/resize.md#watch-and-control-moves

      # Catches every problem that `flotilla cluster status` reports, even if no other rule covers it.
      - alert: FlotillaStatusProblem
        expr: max by (job) (flotilla_cluster_problems) > 0
        for: 15m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has {{ $value }} problems. `flotilla cluster status` says what to do."

      - alert: FlotillaStatusNotice
        expr: max by (job) (flotilla_cluster_notices) > 0
        for: 1h
        keep_firing_for: 1m
        labels: { severity: info }
        annotations:
          summary: "`flotilla cluster status` reports {{ $value }} notices. The cluster works, but needs attention: run that command to read the notices."

      - alert: FlotillaClusterOpen
        expr: max by (job) (flotilla_cluster_open) > 0
        for: 15m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Anyone on the network can read, write and delete topics without a login. Close the cluster with `flotilla cluster access on`, or confirm the state with `flotilla cluster access off`."
          manual: docs/operate/security.md#require-authentication

      # Lower the threshold if your certificates are short-lived.
      - alert: FlotillaCertificateExpiring
        expr: flotilla_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}. Renew it."
          manual: docs/operate/security.md#renew-certificates

      # Prometheus cannot scrape a node whose certificate has expired, so this alert fires one day before the expiry.
      - alert: FlotillaCertificateAboutToExpire
        expr: flotilla_certificate_expiry_timestamp_seconds - time() < 86400
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires within a day, or has expired. Renew it now: clients cannot connect once it has expired."
          manual: docs/operate/security.md#renew-certificates

      - alert: FlotillaTopicsWithOneReplica
        expr: max by (job) (flotilla_cluster_topics_with_one_replica) > 0
        for: 1h
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} topics have only one replica, so a single disk failure loses records. `flotilla cluster status` lists the topics. Run `flotilla topic alter NAME --replicas 3` for each topic."

      - alert: FlotillaReplicaFenced
        expr: increase(flotilla_replicas_fenced_total[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "A replica on {{ $labels.instance }} stopped because of damaged data or a bug. Search the node's log for `this replica stops`."
          manual: docs/reference/log-messages.md

      - alert: FlotillaLeadershipUnstable
        expr: increase(flotilla_elections_total[30m]) > 3 * flotilla_groups
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps starting elections. Look for packet loss and overloaded nodes."
          manual: docs/operate/monitor.md#repeated-elections

      - alert: FlotillaRepeatedElections
        expr: max by (job) (increase(flotilla_repeated_elections_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A partition has held 8 or more elections within a minute. Check the brokers for a saturated network, packet loss, slow disks and a lack of CPU."
          manual: docs/operate/monitor.md#repeated-elections

  - name: flotilla-capacity
    rules:
      - alert: FlotillaDiskFillingUp
        expr: flotilla_disk_free_bytes / flotilla_disk_size_bytes < 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} free. Shorten the retention of large topics, or enlarge the disk. Adding a broker may move only small partitions."
          manual: docs/operate/recover.md#a-disk-is-full

      - alert: FlotillaDiskSlow
        expr: histogram_quantile(0.99, rate(flotilla_disk_sync_seconds_bucket[5m])) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The p99 fsync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}, which delays all producers. Check whether other programs use the disk, or replace the disk."

      - alert: FlotillaCommitsSlow
        expr: histogram_quantile(0.99, rate(flotilla_commit_seconds_bucket[5m])) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The p99 commit latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}. Check the followers' disks and the network."

      - alert: FlotillaQueueFillingUp
        expr: flotilla_queue_bytes / flotilla_queue_bytes_limit > 0.8 or flotilla_queue_items / flotilla_queue_items_limit > 0.8
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The internal queue {{ $labels.queue }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} full. A full queue slows clients down, or drops messages to other nodes. Add brokers, unless `flotilla cluster status` reports a client that is filling the queue."

      - alert: FlotillaRaftThreadBusy
        expr: rate(flotilla_node_busy_seconds_total[5m]) > 0.7
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The Raft thread of {{ $labels.instance }} is {{ $value | humanizePercentage }} busy, and more cores will not help. Add brokers, or make producers send larger batches."

      - alert: FlotillaLimitNear
        expr: flotilla_limit_used / flotilla_limit_max > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The limit {{ $labels.limit }} on {{ $labels.instance }} is {{ $value | humanizePercentage }} used. `flotilla cluster status` says how to raise it."
          manual: docs/reference/limits.md

      - alert: FlotillaLimitReached
        expr: flotilla_limit_used >= flotilla_limit_max
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has reached the limit {{ $labels.limit }}, and refuses work beyond it. `flotilla cluster status` says how to raise the limit."
          manual: docs/reference/limits.md

      - alert: FlotillaMemoryNearLimit
        expr: process_resident_memory_bytes / flotilla_memory_limit_bytes > 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit. Raise the limit, or add a broker."
          manual: docs/reference/limits.md#memory

      - alert: FlotillaWorkOverdue
        expr: flotilla_overdue > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has work ({{ $labels.work }}) that has been waiting for 10 seconds or more. `flotilla cluster status` shows which broker it is waiting for. Check that broker's network and disk."

      - alert: FlotillaPoolRefuses
        expr: increase(flotilla_queue_refusals_total{queue=~"kafka_share_sessions|kafka_requests"}[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The memory pool {{ $labels.queue }} of {{ $labels.instance }} is full, so client requests are refused. Give the broker more memory, or look for the responsible client in `flotilla cluster status`."

      - alert: FlotillaPartitionUncleanable
        expr: flotilla_cleaner_uncleanable_partitions > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A compacted partition on {{ $labels.instance }} cannot be cleaned, and keeps growing. `flotilla cluster status` says why."
          manual: docs/topics.md#watch-the-cleaner

  - name: flotilla-clients
    rules:
      # Lag rises and falls between commits, and with bursts. So the lowest recent lag must exceed the highest earlier one.
      - alert: FlotillaConsumerLagGrowing
        expr: |
          min by (job, group, topic) (min_over_time(flotilla_consumer_group_lag[5m]))
            > max by (job, group, topic) (max_over_time(flotilla_consumer_group_lag[5m] offset 10m))
        for: 10m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The group {{ $labels.group }} is {{ $value | humanize }} offsets behind in {{ $labels.topic }}, and its lag keeps growing. Start or add consumers, or delete the group if it is unused."

      - alert: FlotillaConsumerNotCommitting
        expr: |
          max by (job, group, topic) (flotilla_consumer_group_uncommitted_partitions) > 0
            and on (job, group) max by (job, group) (flotilla_consumer_group_members) > 0
        for: 15m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The group {{ $labels.group }} has members, but has never committed an offset in {{ $value }} partitions of {{ $labels.topic }} that have records. Check whether its consumers hang. If the consumers start at the end of a quiet topic, reset the group to `latest`."

      - alert: FlotillaJobBacklogGrowing
        expr: |
          min by (job, group, topic) (min_over_time(flotilla_share_group_waiting_records[5m]))
            > max by (job, group, topic) (max_over_time(flotilla_share_group_waiting_records[5m] offset 10m))
            unless on (job, group, topic) max_over_time(flotilla_share_group_throttled[5m]) == 1
        for: 10m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} records of {{ $labels.topic }} are waiting for the share group {{ $labels.group }}, and the backlog keeps growing. Start or add workers, or delete the group if it is unused."

      - alert: FlotillaJobWaitingLong
        expr: |
          max by (job, group, topic) (flotilla_share_group_oldest_waiting_seconds) > 900
            unless on (job, group, topic) max_over_time(flotilla_share_group_throttled[5m]) == 1
        for: 5m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A job of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for a worker of the share group {{ $labels.group }}. Start or add workers, or resume the queue if it is paused."

      - alert: FlotillaKeysHeld
        expr: max by (job, group, topic) (flotilla_share_group_held_records) > 0
        for: 1m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} failed jobs of {{ $labels.topic }} hold their keys in the share group {{ $labels.group }}, so later jobs with those keys do not run. `flotilla queue jobs NAME --state held` lists the failed jobs. Fix the cause, and then run `flotilla queue retry` or `flotilla queue discard`."
          manual: docs/ordered-jobs.md

      # The age grows as fast as the time only if the key does not advance. A held key has its own alert.
      - alert: FlotillaJobBlockedLong
        expr: |
          max by (job, group, topic) (flotilla_share_group_oldest_blocked_seconds) > 3600
            and max by (job, group, topic) (max_over_time(flotilla_share_group_oldest_blocked_seconds[2m]))
              - max by (job, group, topic) (max_over_time(flotilla_share_group_oldest_blocked_seconds[2m] offset 30m)) > 1700
            unless max by (job, group, topic) (flotilla_share_group_held_records) > 0
        for: 5m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A due job of {{ $labels.topic }} has waited {{ $value | humanizeDuration }} for an earlier job with the same key in the share group {{ $labels.group }}. `flotilla queue describe NAME` shows the first job of each blocked key. Finish, retry or cancel that job."
          manual: docs/ordered-jobs.md

      - alert: FlotillaJobsRefused
        expr: increase(flotilla_share_refused_records_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refused about {{ $value | humanize }} jobs, because a limit on delayed jobs would have made them late. `flotilla cluster status` shows the topic, the limit and the remedy."
          manual: docs/job-delays.md#the-limit-on-delayed-jobs

      - alert: FlotillaDelayedJobsFillMemory
        expr: flotilla_share_delayed_bytes / flotilla_share_delayed_limit_bytes > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Delayed jobs use {{ $value | humanizePercentage }} of their memory limit on {{ $labels.instance }}. At the limit, the broker refuses jobs that could not run on time. Give the brokers more memory, or cancel scheduled jobs."
          manual: docs/reference/limits.md#delayed-jobs

      # Retries free the limit for a moment, which must not restart the wait.
      - alert: FlotillaJobsHeldBack
        expr: max_over_time(flotilla_share_held_back_records[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} jobs on {{ $labels.instance }} wait behind a limit on delayed, blocked or running jobs, and may run late. `flotilla cluster status` lists the groups, the limit and the remedy."
          manual: docs/job-delays.md#the-limit-on-delayed-jobs

      - alert: FlotillaJobsFailed
        expr: max by (job, group, topic) (flotilla_share_group_awaiting_redrive_records) > 0
        for: 5m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanize }} failed jobs of {{ $labels.topic }} await a redrive in the share group {{ $labels.group }}. `flotilla group redrive NAME --dry-run` lists them with their reasons. Fix the cause, and then redrive or skip the jobs."
          manual: docs/reference/share-groups.md#redrive

      - alert: FlotillaDeadLettersStuck
        expr: max by (job, group, topic) (flotilla_share_group_archiving_records) > 0
        for: 5m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The share group {{ $labels.group }} cannot write {{ $value | humanize }} records of {{ $labels.topic }} to its dead-letter topic. Check that this topic exists, has a leader, and has `errors.deadletterqueue.group.enable=true`."

      - alert: FlotillaJobsDropped
        expr: increase(flotilla_share_dropped_records_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Share groups on {{ $labels.instance }} dropped about {{ $value | humanize }} records without writing a dead letter ({{ $labels.reason }}). `flotilla cluster status` lists the groups. Configure a dead-letter topic and a backoff, or raise the topic's retention."

      - alert: FlotillaJobsNearRetention
        expr: flotilla_share_endangered_records > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Retention will soon delete {{ $value | humanize }} unfinished jobs on {{ $labels.instance }}. `flotilla cluster status` lists the groups. Run more workers, or raise the queue's expiry or the topic's retention."

      - alert: FlotillaJobLocksExpired
        expr: increase(flotilla_share_expired_locks_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The locks of about {{ $value | humanize }} jobs expired on {{ $labels.instance }}, so those jobs may have run twice. The broker's log shows which groups are affected. Check whether a worker has died. Otherwise renew the locks, or set `share.fetch.max.records`."

      # If you raise backup-interval, raise the threshold too.
      - alert: FlotillaBackupBehind
        expr: flotilla_backup_age_seconds > 1800
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} behind, and compaction is waiting for the backup. `flotilla cluster status` says why."
          manual: docs/operate/backup.md#the-recovery-point

      - alert: FlotillaBackupProblem
        expr: flotilla_backup_problems > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a problem with the bucket, such as refused requests or a lost or archived object. `flotilla cluster status` describes the problem."

      - alert: FlotillaLinkStopped
        expr: flotilla_link_stopped_partitions > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} linked partitions on {{ $labels.instance }} no longer follow their source. `flotilla link status` says why."
          manual: docs/operate/standby.md#when-a-partition-stops

      - alert: FlotillaLinkIncomplete
        expr: flotilla_link_problems > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A link cannot copy some topics or group offsets. `flotilla link status` lists them."
          manual: docs/operate/standby.md#monitor-the-standby

      # A partition's count moves with its leader, so only the sum of all brokers shows a rise.
      - alert: FlotillaLinkMissedRecords
        expr: |
          sum by (job) (flotilla_link_missed_records)
            > (max_over_time(sum by (job) (flotilla_link_missed_records)[10m:1m] offset 1h)
              or 0 * sum by (job) (flotilla_link_missed_records))
        for: 2m
        keep_firing_for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Linked partitions are missing records that the source cluster deleted before the link copied them. `flotilla link status` lists the topics. Raise the retention in the source cluster, or keep the link running."

      - alert: FlotillaLinkBehind
        expr: flotilla_link_lag_seconds > 300 and flotilla_link_stopped_partitions == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Linked partitions on {{ $labels.instance }} are {{ $value | humanizeDuration }} behind their source. Check that `flotilla link run` is running and reaches both clusters, and that no transaction hangs at the source."

      - alert: FlotillaLinkCutOld
        expr: flotilla_link_cut_age_seconds > 300 and flotilla_link_lag_seconds <= 300
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A forced promotion would leave out the transactions of the last {{ $value | humanizeDuration }} on {{ $labels.instance }}, because the link has stored no newer cut. `flotilla link status` reports the cause."

      - alert: FlotillaLagNotMonitored
        expr: flotilla_named_series_hidden == 1 and flotilla_healthy == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} hides its per-topic and per-group metrics. Give Prometheus credentials, or add the scraped host name to `allow-host`."
          manual: docs/operate/monitor.md#prometheus

      - alert: FlotillaGroupsOmitted
        expr: flotilla_groups_omitted > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports no lag for {{ $value }} groups. Look for partitions without a leader and for overload; `flotilla group list` shows the omitted groups."

      # Set the threshold to the longest transaction.timeout.ms of your producers, in seconds.
      - alert: FlotillaTransactionStuck
        expr: flotilla_last_stable_offset_stall_seconds > 900
        labels: { severity: warning }
        annotations:
          summary: "An open transaction on {{ $labels.instance }} holds back read_committed consumers. `flotilla cluster status` shows the topic, and `flotilla topic describe` shows the transaction. If its producer hangs, abort the transaction."
          manual: docs/transactions.md#find-and-abort-a-transaction

      - alert: FlotillaClientShareExhausted
        expr: flotilla_kafka_client_share_exhausted == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.client }} has used up its share of {{ $labels.resource }} on {{ $labels.instance }}. Check that client."
          manual: docs/operate/security.md#fair-shares
