# Input of `promtool test rules`. Each query lists the alerts that fire at that time.
rule_files: [../../../../docs/deploy/prometheus-rules.yml]
evaluation_interval: 1m
tests:
  - name: certificates that expire in 31 days, in 29 days and in two hours
    interval: 1m
    input_series:
      - { series: 'flotilla_certificate_expiry_timestamp_seconds{instance="a"}', values: 2678400x10 }
      - { series: 'flotilla_certificate_expiry_timestamp_seconds{instance="b"}', values: 2505600x10 }
      - { series: 'flotilla_certificate_expiry_timestamp_seconds{instance="c"}', values: 7200x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="FlotillaCertificateExpiring", instance="b"}', value: 1 }
          - { labels: '{alertname="FlotillaCertificateExpiring", instance="c"}', value: 1 }
          - { labels: '{alertname="FlotillaCertificateAboutToExpire", instance="c"}', value: 1 }

  - name: a pause of the copies with and without missing replicas, and missing replicas without a pause
    interval: 1m
    input_series:
      - { series: 'flotilla_cluster_copies_paused{job="both"}', values: 1x10 }
      - { series: 'flotilla_cluster_partitions_without_all_copies{job="both"}', values: 4x10 }
      - { series: 'flotilla_cluster_copies_paused{job="paused"}', values: 1x10 }
      - { series: 'flotilla_cluster_partitions_without_all_copies{job="paused"}', values: 0x10 }
      - { series: 'flotilla_cluster_copies_paused{job="missing"}', values: 0x10 }
      - { series: 'flotilla_cluster_partitions_without_all_copies{job="missing"}', values: 4x10 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="FlotillaCopiesPaused", job="both"}', value: 1 }

  - name: a storm of elections in one of two clusters, which ends
    interval: 1m
    input_series:
      - { series: 'flotilla_repeated_elections_total{job="calm"}', values: 0x20 }
      - { series: 'flotilla_repeated_elections_total{job="storm"}', values: 0 0 24x18 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="FlotillaRepeatedElections", job="storm"}', value: 1 }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: limits that are half used, nearly reached and reached
    interval: 1m
    input_series:
      - { series: 'flotilla_limit_used{limit="half"}', values: 50x10 }
      - { series: 'flotilla_limit_used{limit="near"}', values: 81x10 }
      - { series: 'flotilla_limit_used{limit="full"}', values: 100x10 }
      - { series: 'flotilla_limit_max{limit="half"}', values: 100x10 }
      - { series: 'flotilla_limit_max{limit="near"}', values: 100x10 }
      - { series: 'flotilla_limit_max{limit="full"}', values: 100x10 }
    promql_expr_test:
      - expr: count by (alertname, limit) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="FlotillaLimitNear", limit="near"}', value: 1 }
          - { labels: '{alertname="FlotillaLimitNear", limit="full"}', value: 1 }
          - { labels: '{alertname="FlotillaLimitReached", limit="full"}', value: 1 }

  - name: a hung consumer, a group without members, and states of the cluster that last
    interval: 1m
    input_series:
      - { series: 'flotilla_consumer_group_uncommitted_partitions{group="hung", topic="t"}', values: 3x70 }
      - { series: 'flotilla_consumer_group_members{group="hung"}', values: 1x70 }
      - { series: 'flotilla_consumer_group_uncommitted_partitions{group="gone", topic="t"}', values: 3x70 }
      - { series: 'flotilla_consumer_group_members{group="gone"}', values: 0x70 }
      - { series: flotilla_last_stable_offset_stall_seconds, values: 0+60x70 }
      - { series: flotilla_cleaner_uncleanable_partitions, values: 1x70 }
      - { series: flotilla_cluster_topics_with_one_replica, values: 1x70 }
      - { series: flotilla_cluster_problems, values: 1x70 }
      - { series: flotilla_cluster_notices, values: 1x70 }
      - { series: flotilla_groups_omitted, values: 1x70 }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="FlotillaConsumerNotCommitting", group="hung"}', value: 1 }
          - { labels: '{alertname="FlotillaTransactionStuck"}', value: 1 }
          - { labels: '{alertname="FlotillaPartitionUncleanable"}', value: 1 }
          - { labels: '{alertname="FlotillaTopicsWithOneReplica"}', value: 1 }
          - { labels: '{alertname="FlotillaStatusProblem"}', value: 1 }
          - { labels: '{alertname="FlotillaStatusNotice"}', value: 1 }
          - { labels: '{alertname="FlotillaGroupsOmitted"}', value: 1 }

  - name: queues whose jobs have failed, were redriven, wait for hours, or wait briefly
    interval: 1m
    input_series:
      - { series: 'flotilla_share_group_awaiting_redrive_records{group="failed", topic="t"}', values: 700x30 }
      - { series: 'flotilla_share_group_awaiting_redrive_records{group="redriven", topic="t"}', values: 700x20 0x9 }
      - { series: 'flotilla_share_group_oldest_waiting_seconds{group="stopped", topic="t"}', values: 0+60x30 }
      - { series: 'flotilla_share_group_oldest_waiting_seconds{group="busy", topic="t"}', values: 120x30 }
      - { series: 'flotilla_share_group_throttled{group="stopped", topic="t"}', values: 0x30 }
      - { series: 'flotilla_share_group_oldest_waiting_seconds{group="limited", topic="t"}', values: 0+60x30 }
      - { series: 'flotilla_share_group_waiting_records{group="limited", topic="t"}', values: 0+60x30 }
      - { series: 'flotilla_share_group_throttled{group="limited", topic="t"}', values: 1x27 0 0 0 }
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="FlotillaJobsFailed", group="failed"}', value: 1 }
          - { labels: '{alertname="FlotillaJobWaitingLong", group="stopped"}', value: 1 }

  - name: the limit on delayed jobs holds jobs back for good, with gaps, briefly, or never
    interval: 1m
    input_series:
      - { series: 'flotilla_share_held_back_records{instance="scheduled"}', values: 1x10 }
      - { series: 'flotilla_share_held_back_records{instance="failing"}', values: 9 9 0 9 9 0 9 9 0 9 9 }
      - { series: 'flotilla_share_held_back_records{instance="burst"}', values: 0x7 9 9 0 }
      - { series: 'flotilla_share_held_back_records{instance="idle"}', values: 0x10 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="FlotillaJobsHeldBack", instance="scheduled"}', value: 1 }
          - { labels: '{alertname="FlotillaJobsHeldBack", instance="failing"}', value: 1 }

  - name: ordered queues whose keys advance, fall behind slowly, are stuck, or are held
    interval: 1m
    input_series:
      - { series: 'flotilla_share_group_oldest_blocked_seconds{group="quick", topic="t"}', values: 30x90 }
      - { series: 'flotilla_share_group_oldest_blocked_seconds{group="busy", topic="t"}', values: 4000+20x90 }
      - { series: 'flotilla_share_group_oldest_blocked_seconds{group="stuck", topic="t"}', values: 0+60x90 }
      - { series: 'flotilla_share_group_oldest_blocked_seconds{group="held", topic="t"}', values: 0+60x90 }
      - { series: 'flotilla_share_group_held_records{group="stuck", topic="t"}', values: 0x90 }
      - { series: 'flotilla_share_group_held_records{group="held", topic="t"}', values: 1x90 }
      - { series: 'flotilla_share_group_held_records{group="retried", topic="t"}', values: 1x80 0x9 }
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="FlotillaJobBlockedLong", group="stuck"}', value: 1 }
          - { labels: '{alertname="FlotillaKeysHeld", group="held"}', value: 1 }

  - name: delayed jobs fill the memory of one broker, which refuses jobs
    interval: 1m
    input_series:
      - { series: 'flotilla_share_delayed_bytes{instance="full"}', values: 99x20 }
      - { series: 'flotilla_share_delayed_bytes{instance="half"}', values: 50x20 }
      - { series: 'flotilla_share_delayed_limit_bytes{instance="full"}', values: 100x20 }
      - { series: 'flotilla_share_delayed_limit_bytes{instance="half"}', values: 100x20 }
      - { series: 'flotilla_share_refused_records_total{instance="full"}', values: 0x15 7x4 }
      - { series: 'flotilla_share_refused_records_total{instance="half"}', values: 7x20 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="FlotillaDelayedJobsFillMemory", instance="full"}', value: 1 }
          - { labels: '{alertname="FlotillaJobsRefused", instance="full"}', value: 1 }

  - name: backups and links that keep up, fall behind and stop
    interval: 1m
    input_series:
      - { series: 'flotilla_backup_age_seconds{instance="a"}', values: 370x40 }
      - { series: 'flotilla_backup_age_seconds{instance="b"}', values: 0+60x40 }
      - { series: 'flotilla_backup_problems{instance="a"}', values: 1x40 }
      - { series: 'flotilla_backup_problems{instance="b"}', values: 0x35 1x4 }
      - { series: 'flotilla_link_lag_seconds{instance="a"}', values: 0+60x40 }
      - { series: 'flotilla_link_lag_seconds{instance="b"}', values: 0+60x40 }
      - { series: 'flotilla_link_stopped_partitions{instance="a"}', values: 0x40 }
      - { series: 'flotilla_link_stopped_partitions{instance="b"}', values: 1x40 }
      - { series: 'flotilla_link_lag_seconds{instance="c"}', values: 2x40 }
      - { series: 'flotilla_link_cut_age_seconds{instance="a"}', values: 0+60x40 }
      - { series: 'flotilla_link_cut_age_seconds{instance="c"}', values: 0+60x40 }
      - { series: 'flotilla_link_problems{instance="a"}', values: 2x40 }
      - { series: 'flotilla_link_problems{instance="b"}', values: 0x40 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="FlotillaLinkIncomplete", instance="a"}', value: 1 }
          - { labels: '{alertname="FlotillaBackupBehind", instance="b"}', value: 1 }
          - { labels: '{alertname="FlotillaBackupProblem", instance="a"}', value: 1 }
          - { labels: '{alertname="FlotillaLinkBehind", instance="a"}', value: 1 }
          - { labels: '{alertname="FlotillaLinkCutOld", instance="c"}', value: 1 }
          - { labels: '{alertname="FlotillaLinkStopped", instance="b"}', value: 1 }

  - name: the coordinator and the leading manager change, with one evaluation without either
    interval: 1m
    input_series:
      - { series: 'flotilla_share_group_oldest_blocked_seconds{instance="a", group="g"}', values: 0+60x79 stale }
      - { series: 'flotilla_share_group_oldest_blocked_seconds{instance="b", group="g"}', values: _x81 4860+60x60 }
      - { series: 'flotilla_cluster_notices{instance="a"}', values: 1x79 stale }
      - { series: 'flotilla_cluster_notices{instance="b"}', values: _x81 1x60 }
    promql_expr_test:
      - expr: sum by (alertname) (count_over_time(ALERTS{alertstate="firing"}[59m30s]))
        eval_time: 130m
        exp_samples:
          - { labels: '{alertname="FlotillaJobBlockedLong"}', value: 60 }
          - { labels: '{alertname="FlotillaStatusNotice"}', value: 60 }

  - name: a link misses records, or a partition with missed records gets another leader
    interval: 1m
    input_series:
      - { series: 'flotilla_link_missed_records{job="moved", instance="a"}', values: 7x99 0x100 }
      - { series: 'flotilla_link_missed_records{job="moved", instance="b"}', values: 0x104 7x95 }
      - { series: 'flotilla_link_missed_records{job="missed", instance="a"}', values: 7x99 50x10 stale }
      - { series: 'flotilla_link_missed_records{job="missed", instance="b"}', values: 0x110 50x89 }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[110m]))
        eval_time: 200m
        exp_samples:
          - { labels: '{alertname="FlotillaLinkMissedRecords", job="missed"}', value: 1 }
      - expr: count by (job) (ALERTS{alertstate="firing"})
        eval_time: 130m
        exp_samples:
          - { labels: '{job="missed"}', value: 1 }
      - expr: ALERTS
        eval_time: 200m
        exp_samples: []
