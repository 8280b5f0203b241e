# Alert rules for Prometheus; see docs/operations/monitoring.md.
# Each cluster is one scrape job whose name starts with "troupe".
# A former leader keeps its last values, so rules about the whole cluster select the present leader.
groups:
  - name: troupe-cluster
    rules:
      # It selects no check, so it also covers those of later releases.
      - alert: TroupeUnwell
        expr: max by (job, check) (troupe_health_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The health check {{ $labels.check }} of {{ $labels.job }} fails"
          description: See the cause and the remedy with `troupe health`.

      - alert: TroupeNodeDown
        expr: up{job=~"troupe.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: Start the node, or remove it with `troupe cluster remove` and from the targets.

      - alert: TroupeNoLeader
        expr: count by (job) (up{job=~"troupe.*"}) unless on (job) troupe_raft_leader == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: Start the missing nodes, and check that they reach each other on the cluster port.

      - alert: TroupeQuorumLost
        expr: sum by (job) (troupe_raft_voter) <= max by (job) (troupe_raft_voters) / 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no majority of its voters"
          description: Start the missing voters. `troupe cluster members` lists them.

      # A voter is missing if Prometheus cannot reach it, or if the leader cannot.
      - alert: TroupeQuorumAtRisk
        expr: >-
          (sum by (job) (troupe_raft_voter) == floor(max by (job) (troupe_raft_voters) / 2) + 1
          or max by (job) (troupe_health_tolerated_failures and on (job, instance) troupe_raft_leader == 1) == 0)
          and max by (job) (troupe_raft_voters) > 2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} stops if one more voter fails"
          description: Start or replace the missing voters. `troupe cluster members` lists them.

      - alert: TroupeStateDiffers
        expr: max by (job) (troupe_health_problems{check="state"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The nodes of {{ $labels.job }} have different states at the same log entry"
          description: Find the node with `troupe health`, and replace its data with `troupe cluster reseed`.

      - alert: TroupeMemberBehind
        expr: max by (job) (troupe_health_problems{check="lag"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A member of {{ $labels.job }} does not keep up with the log"
          description: Find it with `troupe health`, and check its disk and its links.

      - alert: TroupeSettingsDiffer
        expr: max by (job) (troupe_health_problems{check="settings"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A setting differs between the nodes of {{ $labels.job }}"
          description: Find it with `troupe health`, and set the same value on all nodes.

      - alert: TroupeClockWrong
        expr: max by (job) (troupe_health_problems{check="clocks"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A clock is wrong in {{ $labels.job }}"
          description: Find the node with `troupe health`, and synchronize its clock.

      - alert: TroupeKeysDiffer
        expr: max by (job) (troupe_health_problems{check="keys"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The nodes of {{ $labels.job }} have different keys for secrets"
          description: Find the node with `troupe health`, and give it the key file of the others.

      - alert: TroupeFrequentLeaderChanges
        expr: max by (job) (changes(troupe_raft_term[15m])) > 5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} had more than 5 elections in 15 minutes"
          description: Look for slow disks and links in troupe_raft_append_seconds and troupe_raft_heartbeat_seconds.

      - alert: TroupeNodeLost
        expr: sum by (job) (increase(troupe_nodes_lost_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} lost a node whose lease expired"
          description: Find it with `troupe nodes`. Its jobs are queued again.

  - name: troupe-jobs
    rules:
      - alert: TroupeSlotsOffline
        expr: troupe_runner_slots{state="offline"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no lease and runs no jobs"
          description: Check that the node reaches the leader.

      - alert: TroupeQueueWaitHigh
        expr: troupe_queue_oldest_seconds > 900 and on (job, instance) troupe_raft_leader == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A job of {{ $labels.job }} has been queued for more than 15 minutes"
          description: See why with `troupe jobs --state queued`.

      - alert: TroupeDeliveriesStuck
        expr: max by (job) (troupe_health_problems{check="deliveries"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A delivery of {{ $labels.job }} has waited for more than 10 minutes"
          description: See why with `troupe health`. Usually the git server cannot be reached.

      - alert: TroupeStatusesStuck
        expr: troupe_outbox_oldest_seconds > 900 and on (job, instance) troupe_raft_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "A commit status of {{ $labels.job }} has waited for more than 15 minutes"
          description: Check the forge. The leader's log has its answer.

      - alert: TroupeStatusesRefused
        expr: sum by (job) (increase(troupe_outbox_sent_total{outcome="never"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A forge refused a commit status of {{ $labels.job }}"
          description: Correct the token or URL with `troupe repo add`. The leader's log names the repository.

      - alert: TroupeNotificationsStuck
        expr: troupe_notifications_oldest_seconds > 900 and on (job, instance) troupe_raft_leader == 1
        labels: { severity: warning }
        annotations:
          summary: "A notification of {{ $labels.job }} has waited for more than 15 minutes"
          description: Find the rule with `troupe notify list`, and try it with `troupe notify test`.

      - alert: TroupeNotificationsDropped
        expr: sum by (job) (increase(troupe_notifications_sent_total{outcome="never"}[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} gave up on a notification"
          description: Find the rule with `troupe notify list`, and try it with `troupe notify test`.

  - name: troupe-pools
    rules:
      - alert: TroupePoolStuck
        expr: max by (job) (troupe_health_problems{check="pools"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A pool of {{ $labels.job }} gets no machines that work, or none that suit its jobs"
          description: See why with `troupe health`.

      - alert: TroupePoolProviderFails
        expr: sum by (job, pool) (increase(troupe_pool_provider_failures_total[15m])) > 3
        labels: { severity: warning }
        annotations:
          summary: "The provider of the pool {{ $labels.pool }} failed more than 3 times in 15 minutes"
          description: See its last error with `troupe pool show`. Machines that it cannot delete cost money.

      - alert: TroupePoolBuysInVain
        expr: >-
          sum by (job, pool) (increase(troupe_pool_machines_unused_total[1h])) > 5
          and sum by (job, pool) (increase(troupe_pool_machines_unused_total[1h]))
          > sum by (job, pool) (increase(troupe_pool_machines_added_total[1h])) / 2
        labels: { severity: warning }
        annotations:
          summary: "Most machines of the pool {{ $labels.pool }} were deleted without having run a job"
          description: Look at `troupe pool show`. If nothing has failed, other nodes are free before the machines have started.

  - name: troupe-storage
    rules:
      - alert: TroupeDiskLow
        expr: troupe_disk_free_bytes < 5 * 1024^3
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less than 5 GiB of free disk space"
          description: Free space, or keep runs and caches for less time.

      - alert: TroupeDiskFull
        expr: troupe_disk_free_bytes < 1024^3
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB of free disk space"
          description: Free space now. Below raft.min_free_mib, the node refuses new work.

      - alert: TroupeCopiesMissing
        expr: troupe_storage_blobs{state="under_replicated"} > 0 and on (job, instance) troupe_raft_leader == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Logs, artifacts or caches of {{ $labels.job }} have too few copies"
          description: Look for lost nodes with `troupe status`, and for full disks.

      - alert: TroupeBlobsUnavailable
        expr: troupe_storage_blobs{state="unavailable"} > 0 and on (job, instance) troupe_raft_leader == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Logs, artifacts or caches of {{ $labels.job }} have no reachable copy"
          description: Start the lost nodes. Removing them would lose the data.

      - alert: TroupeCopiesDamaged
        expr: increase(troupe_storage_bad_copies_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found a damaged or missing copy"
          description: Check the node's disk.

  - name: troupe-backups
    rules:
      - alert: TroupeBackupMissing
        expr: >-
          max by (job) (troupe_health_problems{check="backup"}) > 0
          or time() - max by (job) (troupe_backup_timestamp_seconds) > 7 * 86400
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has no recent backup"
          description: See why with `troupe health` and `troupe cluster backups`.

      - alert: TroupeBackupsFailing
        expr: max by (job) (troupe_health_problems{check="backup_failures"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Backups of {{ $labels.job }} fail on a peer or in the bucket"
          description: See where and why with `troupe health`.

      - alert: TroupeBackupDamaged
        expr: max by (job) (troupe_health_problems{check="backup_damage"}) > 0
        labels: { severity: warning }
        annotations:
          summary: "A backup of {{ $labels.job }} has failed its verification"
          description: Find it with `troupe health`, and check that disk or bucket.

  - name: troupe-nodes
    rules:
      - alert: TroupeNodeUnfit
        expr: troupe_node_fit == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} takes no work because of its disk, its keys, its firewall, its driver or a hang"
          description: See why with `troupe health`.

      - alert: TroupeOpenFilesHigh
        expr: process_open_fds{job=~"troupe.*"} / process_max_fds > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its file descriptors"
          description: Look for a client that leaks connections, or raise the limit, for example with LimitNOFILE of systemd.

      - alert: TroupeCaExpiring
        expr: troupe_ca_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The CA's certificate on {{ $labels.instance }} expires within 14 days"
          description: Replace the CA, as docs/operations/certificates.md says.

      - alert: TroupeCertificateExpiring
        expr: >-
          troupe_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless troupe_certificate_expiry_timestamp_seconds == troupe_ca_expiry_timestamp_seconds
        labels: { severity: warning }
        annotations:
          summary: "The cluster certificate of {{ $labels.instance }} expires within 14 days"
          description: Renew it with `troupe ca issue`.

      - alert: TroupeHttpsCertificateExpiring
        expr: troupe_http_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The HTTPS certificate of {{ $labels.instance }} expires within 14 days"
          description: Replace the files http.cert and http.key.

      - alert: TroupeTaskFailing
        expr: max by (job) (troupe_health_problems{check="tasks"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A background task of {{ $labels.job }} keeps failing"
          description: See the node, the error and the remedy with `troupe health --tasks`.

      - alert: TroupeActorDown
        expr: troupe_actors_down > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "An actor of {{ $labels.instance }} is not running"
          description: See its last error with `troupe node actors`.

      - alert: TroupeActorStalled
        expr: increase(troupe_actor_stalls_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The actor {{ $labels.actor }} of {{ $labels.instance }} had work and made no progress"
          description: See its restarts with `troupe node actors`, and read the node's log.

      - alert: TroupeActorRestarting
        expr: increase(troupe_actor_restarts_total[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "An actor of {{ $labels.instance }} restarted more than 3 times in 15 minutes"
          description: See its last error with `troupe node actors`.
