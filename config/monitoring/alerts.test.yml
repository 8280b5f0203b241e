# Run with `promtool test rules alerts.test.yml`.
# In each test, the trouble starts after minute 20. Until then, no alert of that name may have fired.
rule_files: [alerts.yml]
tests:
  - name: TroupeNodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="troupe",instance="a"}', values: 1x17 0 0 1 0x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNodeDown",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNodeDown",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeNoLeader
    interval: 1m
    input_series:
      - { series: 'up{job="troupe",instance="a"}', values: 1x20 0x40 }
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x20 stale }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNoLeader",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNoLeader",alertstate="firing"})
        eval_time: 23m
        exp_samples: [{ value: 1 }]

  - name: TroupeQuorumLost
    interval: 1m
    input_series:
      - { series: 'troupe_raft_voters{job="troupe",instance="a"}', values: 3x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="b"}', values: 1x20 stale }
      - { series: 'troupe_raft_voter{job="troupe",instance="c"}', values: 1 stale }
      - { series: 'troupe_raft_voter{job="troupe",instance="learner"}', values: 0x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeQuorumLost",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeQuorumLost",alertstate="firing"})
        eval_time: 23m
        exp_samples: [{ value: 1 }]

  - name: TroupeQuorumAtRisk
    interval: 1m
    input_series:
      - { series: 'troupe_raft_voters{job="troupe",instance="a"}', values: 3x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="b"}', values: 1x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="c"}', values: 1x20 stale }
      - { series: 'troupe_raft_voter{job="troupe",instance="learner"}', values: 0x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeQuorumAtRisk",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeQuorumAtRisk",alertstate="firing"})
        eval_time: 32m
        exp_samples: [{ value: 1 }]

  - name: TroupeFrequentLeaderChanges
    interval: 1m
    input_series:
      - { series: 'troupe_raft_term{job="troupe",instance="a"}', values: 40x17 41 42 43 44+1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeFrequentLeaderChanges",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeFrequentLeaderChanges",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeNodeLost
    interval: 1m
    input_series:
      - { series: 'troupe_nodes_lost_total{job="troupe",instance="a"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNodeLost",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNodeLost",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeSlotsOffline
    interval: 1m
    input_series:
      - { series: 'troupe_runner_slots{job="troupe",instance="a",state="offline"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeSlotsOffline",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeSlotsOffline",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeQueueWaitHigh
    interval: 1m
    input_series:
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_queue_oldest_seconds{job="troupe",instance="a"}', values: 800x20 1000x40 }
      - { series: 'troupe_queue_oldest_seconds{job="troupe",instance="b"}', values: 5000x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeQueueWaitHigh",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeQueueWaitHigh",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeStatusesStuck
    interval: 1m
    input_series:
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_outbox_oldest_seconds{job="troupe",instance="a"}', values: 800x20 1000x40 }
      - { series: 'troupe_outbox_oldest_seconds{job="troupe",instance="b"}', values: 5000x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeStatusesStuck",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeStatusesStuck",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeStatusesRefused
    interval: 1m
    input_series:
      - { series: 'troupe_outbox_sent_total{job="troupe",instance="a",outcome="never"}', values: 0x20 1x40 }
      - { series: 'troupe_outbox_sent_total{job="troupe",instance="a",outcome="told"}', values: 0+1x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeStatusesRefused",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeStatusesRefused",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeNotificationsStuck
    interval: 1m
    input_series:
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_notifications_oldest_seconds{job="troupe",instance="a"}', values: 800x20 1000x40 }
      - { series: 'troupe_notifications_oldest_seconds{job="troupe",instance="b"}', values: 5000x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNotificationsStuck",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNotificationsStuck",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeNotificationsDropped
    interval: 1m
    input_series:
      - { series: 'troupe_notifications_sent_total{job="troupe",instance="a",outcome="never"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNotificationsDropped",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNotificationsDropped",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeDiskLow
    interval: 1m
    input_series:
      - { series: 'troupe_disk_free_bytes{job="troupe",instance="a"}', values: 6e9x20 5e9x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeDiskLow",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeDiskLow",alertstate="firing"})
        eval_time: 32m
        exp_samples: [{ value: 1 }]

  - name: TroupeDiskFull
    interval: 1m
    input_series:
      - { series: 'troupe_disk_free_bytes{job="troupe",instance="a"}', values: 2e9x20 1e9x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeDiskFull",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeDiskFull",alertstate="firing"})
        eval_time: 23m
        exp_samples: [{ value: 1 }]

  - name: TroupeCopiesMissing
    interval: 1m
    input_series:
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_storage_blobs{job="troupe",instance="a",state="under_replicated"}', values: 1x19 0 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeCopiesMissing",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeCopiesMissing",alertstate="firing"})
        eval_time: 52m
        exp_samples: [{ value: 1 }]

  - name: TroupeBlobsUnavailable
    interval: 1m
    input_series:
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_storage_blobs{job="troupe",instance="a",state="unavailable"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeBlobsUnavailable",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeBlobsUnavailable",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeCopiesDamaged
    interval: 1m
    input_series:
      - { series: 'troupe_storage_bad_copies_total{job="troupe",instance="a"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeCopiesDamaged",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeCopiesDamaged",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeCertificateExpiring
    interval: 1m
    input_series:
      - { series: 'troupe_certificate_expiry_timestamp_seconds{job="troupe",instance="a"}', values: 1210860x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeCertificateExpiring",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeCertificateExpiring",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeHttpsCertificateExpiring
    interval: 1m
    input_series:
      - { series: 'troupe_http_certificate_expiry_timestamp_seconds{job="troupe",instance="a"}', values: 1210860x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeHttpsCertificateExpiring",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeHttpsCertificateExpiring",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeActorDown
    interval: 1m
    input_series:
      - { series: 'troupe_actors_down{job="troupe",instance="a"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeActorDown",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeActorDown",alertstate="firing"})
        eval_time: 24m
        exp_samples: [{ value: 1 }]

  - name: TroupeActorStalled
    interval: 1m
    input_series:
      - { series: 'troupe_actor_stalls_total{job="troupe",instance="a",actor="runners"}', values: 0x22 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeActorStalled",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeActorStalled",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeActorRestarting
    interval: 1m
    input_series:
      - { series: 'troupe_actor_restarts_total{job="troupe",instance="a",actor="heart"}', values: 0x19 1+1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeActorRestarting",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeActorRestarting",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeStateDiffers
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="state"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeStateDiffers",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeStateDiffers",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeMemberBehind
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="lag"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeMemberBehind",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeMemberBehind",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeSettingsDiffer
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="settings"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeSettingsDiffer",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeSettingsDiffer",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeClockWrong
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="clocks"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeClockWrong",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeClockWrong",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeBackupMissing
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="backup"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeBackupMissing",alertstate="firing"}[1h])
        eval_time: 45m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeBackupMissing",alertstate="firing"})
        eval_time: 52m
        exp_samples: [{ value: 1 }]

  - name: TroupeBackupMissing
    interval: 1m
    input_series:
      - { series: 'troupe_backup_timestamp_seconds{job="troupe",instance="a"}', values: '-603600x60' }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeBackupMissing",alertstate="firing"}[1h])
        eval_time: 45m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeBackupMissing",alertstate="firing"})
        eval_time: 52m
        exp_samples: [{ value: 1 }]

  - name: TroupeBackupsFailing
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="backup_failures"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeBackupsFailing",alertstate="firing"}[1h])
        eval_time: 30m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeBackupsFailing",alertstate="firing"})
        eval_time: 37m
        exp_samples: [{ value: 1 }]

  - name: TroupeBackupDamaged
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="backup_damage"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeBackupDamaged",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeBackupDamaged",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeKeysDiffer
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="keys"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeKeysDiffer",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeKeysDiffer",alertstate="firing"})
        eval_time: 23m
        exp_samples: [{ value: 1 }]

  - name: TroupePoolStuck
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="pools"}', values: 0x5 1x6 0x7 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupePoolStuck",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupePoolStuck",alertstate="firing"})
        eval_time: 32m
        exp_samples: [{ value: 1 }]

  - name: TroupePoolProviderFails
    interval: 1m
    input_series:
      - { series: 'troupe_pool_provider_failures_total{job="troupe",instance="a",pool="burst"}', values: 0x10 1x9 2+1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupePoolProviderFails",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupePoolProviderFails",alertstate="firing"})
        eval_time: 26m
        exp_samples: [{ value: 1 }]

  - name: TroupePoolBuysInVain
    interval: 1m
    input_series:
      - { series: 'troupe_pool_machines_unused_total{job="troupe",instance="a",pool="burst"}', values: 0x20 1+1x40 }
      - { series: 'troupe_pool_machines_unused_total{job="troupe",instance="a",pool="busy"}', values: 0+1x60 }
      - { series: 'troupe_pool_machines_added_total{job="troupe",instance="a",pool="burst"}', values: 0x20 1+1x40 }
      - { series: 'troupe_pool_machines_added_total{job="troupe",instance="a",pool="busy"}', values: 0+10x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupePoolBuysInVain",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupePoolBuysInVain",alertstate="firing"})
        eval_time: 28m
        exp_samples: [{ value: 1 }]

  - name: TroupeDeliveriesStuck
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="deliveries"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeDeliveriesStuck",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeDeliveriesStuck",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeNodeUnfit
    interval: 1m
    input_series:
      - { series: 'troupe_node_fit{job="troupe",instance="a"}', values: 1x20 0x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeNodeUnfit",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeNodeUnfit",alertstate="firing"})
        eval_time: 23m
        exp_samples: [{ value: 1 }]

  - name: TroupeCaExpiring
    interval: 1m
    input_series:
      - { series: 'troupe_ca_expiry_timestamp_seconds{job="troupe",instance="a"}', values: 1210860x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeCaExpiring",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeCaExpiring",alertstate="firing"})
        eval_time: 22m
        exp_samples: [{ value: 1 }]

  - name: TroupeTaskFailing
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="tasks"}', values: 0x10 1 1 0x7 1x40 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeTaskFailing",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeTaskFailing",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]

  - name: TroupeUnwell
    interval: 1m
    input_series:
      - { series: 'troupe_health_problems{job="troupe",instance="a",check="nodes"}', values: 0x10 1 1 0x7 1x40 }
      - { series: 'troupe_health_problems{job="troupe",instance="b",check="nodes"}', values: 0x20 2x40 }
      - { series: 'troupe_health_problems{job="troupe",instance="b",check="of_a_later_release"}', values: 0x20 1x40 }
      - { series: 'troupe_health_problems{job="troupe",instance="b",check="lag"}', values: 0x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeUnwell",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeUnwell",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 2 }]

  # Prometheus reaches all voters, but the leader does not.
  - name: TroupeQuorumAtRisk
    interval: 1m
    input_series:
      - { series: 'troupe_raft_voters{job="troupe",instance="a"}', values: 3x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="b"}', values: 1x60 }
      - { series: 'troupe_raft_voter{job="troupe",instance="c"}', values: 1x60 }
      - { series: 'troupe_raft_leader{job="troupe",instance="a"}', values: 1x60 }
      - { series: 'troupe_health_tolerated_failures{job="troupe",instance="a"}', values: 1x20 0x40 }
      - { series: 'troupe_raft_leader{job="troupe",instance="b"}', values: 0x60 }
      - { series: 'troupe_health_tolerated_failures{job="troupe",instance="b"}', values: 0x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeQuorumAtRisk",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeQuorumAtRisk",alertstate="firing"})
        eval_time: 32m
        exp_samples: [{ value: 1 }]

  - name: TroupeOpenFilesHigh
    interval: 1m
    input_series:
      - { series: 'process_open_fds{job="troupe",instance="a"}', values: 700x20 900x40 }
      - { series: 'process_max_fds{job="troupe",instance="a"}', values: 1024x60 }
      - { series: 'process_open_fds{job="other",instance="a"}', values: 1000x60 }
      - { series: 'process_max_fds{job="other",instance="a"}', values: 1024x60 }
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="TroupeOpenFilesHigh",alertstate="firing"}[1h])
        eval_time: 20m
        exp_samples: []
      - expr: count(ALERTS{alertname="TroupeOpenFilesHigh",alertstate="firing"})
        eval_time: 27m
        exp_samples: [{ value: 1 }]
