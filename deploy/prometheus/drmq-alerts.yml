# SPDX-License-Identifier: Apache-2.0
#
# Alert rules for DRMQ. They expect the job name and the cluster label of prometheus.yml.
# "critical" means that service or data is affected now. "warning" means that it will be if nobody acts.
groups:
  - name: drmq-availability
    rules:
      - alert: DrmqNodeDown
        expr: up{job="drmq"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            DRMQ node {{ $labels.instance }} cannot be scraped.
          description: >-
            Check the service and its journal on that machine, and the network path from Prometheus. If the disk is lost,
            run "sudo drmqctl cluster join" with --replace.

      - alert: DrmqCertificateExpiring
        expr: |-
          (drmq_tls_certificate_expiry_seconds{job="drmq"} > 0) - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#an-expiring-certificate
          summary: >-
            The TLS certificate of DRMQ node {{ $labels.instance }} expires within two weeks, or has expired.
          description: >-
            With the private CA, renewal has failed: read the journal, and run "sudo drmqctl cluster address" on that machine.
            Otherwise replace the certificate. The node reads the files again by itself; systemd credentials need a restart.

      - alert: DrmqNodeUnhealthy
        expr: drmq_healthy{job="drmq"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
          summary: >-
            DRMQ node {{ $labels.instance }} fails its health check.
          description: >-
            Run "sudo drmqctl status" on that machine for the cause. If it gets no response, read "sudo journalctl -u drmqd@node1".

      - alert: DrmqGatewayDown
        expr: drmq_problems{job="drmq",code="gateway-down"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
          summary: >-
            The gateway of DRMQ node {{ $labels.instance }} is not serving.
          description: >-
            HTTP and SQS clients that know only this gateway have stopped. The node's journal has the cause.

      # The excluded codes have rules of their own, or are expected during maintenance. DrmqNodeUnhealthy covers the higher severities.
      - alert: DrmqProblem
        expr: |-
          max by (cluster, code) (drmq_problems{job="drmq",severity="degraded",code!~"data-corrupt|replicas-differ|purge-overdue|node-down|node-draining|replica-behind|node-slow|placement-unmet|schedules-stuck|outbox-stuck|mirrors-failing|cold-failing|cold-unreadable|gateway-down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
          summary: >-
            Cluster {{ $labels.cluster }} has the problem {{ $labels.code }}.
          description: >-
            Run "sudo drmqctl status" for the details and the next step.

      - alert: DrmqNodeRestarting
        expr: changes(process_start_time_seconds{job="drmq"}[30m]) >= 3
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            DRMQ node {{ $labels.instance }} restarted at least three times in 30 minutes.
          description: >-
            Look for a fatal error or an out-of-memory kill in the journal of that machine.

      - alert: DrmqShardHasNoLeader
        expr: max by (cluster, shard) (drmq_raft_state{job="drmq",state="leader"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-quorum
          summary: >-
            Shard {{ $labels.shard }} of cluster {{ $labels.cluster }} has no leader and accepts no writes.
          description: >-
            Run "sudo drmqctl nodes", and restore nodes or links until a majority of the replicas can reach each other. Use
            "sudo drmqctl node recover" only if the majority is lost permanently.

      - alert: DrmqServerErrors
        expr: sum by (cluster, instance, code) (rate(drmq_errors_total{job="drmq",code=~"INTERNAL|NO_MEMORY|DAMAGED|TIMED_OUT|BUSY"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            DRMQ node {{ $labels.instance }} keeps returning {{ $labels.code }} to clients.
          description: >-
            For BUSY and TIMED_OUT, check the limits and the sync latency on the Performance dashboard. For other errors,
            read the node's journal.

  - name: drmq-replication
    rules:
      - alert: DrmqReplicaUnresponsive
        expr: max by (cluster, shard, node) (drmq_member_active{job="drmq"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            Node {{ $labels.node }} does not replicate shard {{ $labels.shard }} of cluster {{ $labels.cluster }}.
          description: >-
            The shard tolerates fewer failures. Run "sudo drmqctl nodes" to see whether the node or a link is down, and restore
            it.

      - alert: DrmqReplicaLagging
        expr: max by (cluster, shard, node) (drmq_member_lag_seconds{job="drmq"}) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            Node {{ $labels.node }} is more than 30 seconds behind on shard {{ $labels.shard }} of cluster
            {{ $labels.cluster }}.
          description: >-
            Run "sudo drmqctl shards" to see whether the lag shrinks. If it does not, check the disk and the network of that
            node.

      - alert: DrmqTopicsLackReplicas
        expr: max by (cluster) (drmq_shards_short_of_replicas{job="drmq"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            Topics of cluster {{ $labels.cluster }} have fewer replicas than they asked for.
          description: >-
            They tolerate fewer failures. Run "sudo drmqctl status" for the shards, and add a data node.

      - alert: DrmqTopicsLackRacks
        expr: max by (cluster) (drmq_shards_short_of_racks{job="drmq"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
          summary: >-
            Rack-aware topics of cluster {{ $labels.cluster }} are in too few racks.
          description: >-
            The loss of one rack may stop them. Run "sudo drmqctl status" for the shards and "sudo drmqctl nodes" for the racks. Add a
            data node in another rack, and check that balancing is not paused.

      - alert: DrmqFrequentElections
        expr: max by (cluster, shard) (delta(drmq_raft_term{job="drmq"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            Shard {{ $labels.shard }} of cluster {{ $labels.cluster }} had more than five elections in 15 minutes.
          description: >-
            Run "sudo drmqctl watch" for the causes. Look for packet loss, a slow disk or a lack of CPU time.

      - alert: DrmqReplicasDiffer
        expr: drmq_checkpoint_mismatches_total{job="drmq"} > 0
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
          summary: >-
            The state of shard {{ $labels.shard }} on {{ $labels.instance }} differed from that of another replica.
          description: >-
            The journal names the other node. Keep a copy of both data directories, check the memory of both machines, and
            report the problem as a bug.

  - name: drmq-storage
    rules:
      - alert: DrmqDiskFull
        expr: max by (cluster, instance) (drmq_log_disk_full{job="drmq"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
          summary: >-
            DRMQ node {{ $labels.instance }} rejects messages because its disk is full.
          description: >-
            Enlarge the file system, delete snapshots, or lower log.max_bytes or log.max_age. The node resumes without a
            restart.

      - alert: DrmqDiskSpaceLow
        expr: drmq_disk_free_bytes{job="drmq"} / drmq_disk_total_bytes{job="drmq"} < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
          summary: >-
            DRMQ node {{ $labels.instance }} has less than 10% of its disk free.
          description: >-
            Enlarge the file system, delete snapshots, or lower log.max_bytes or log.max_age.

      - alert: DrmqDiskFillingUp
        expr: |-
          predict_linear(drmq_disk_free_bytes{job="drmq"}[1h], 4 * 3600) < 0
          and drmq_disk_free_bytes{job="drmq"} / drmq_disk_total_bytes{job="drmq"} < 0.4
        for: 30m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
          summary: >-
            The disk of DRMQ node {{ $labels.instance }} will be full within four hours at the current rate.
          description: >-
            Find the busiest topics on the Cluster Overview dashboard. Enlarge the file system, or set log.max_bytes.

      - alert: DrmqLogCorrupt
        expr: drmq_log_damaged_regions{job="drmq"} > 0
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
          summary: >-
            The log of shard {{ $labels.shard }} on {{ $labels.instance }} has corrupt regions.
          description: >-
            Check the disk, and run "sudo drmqctl log verify" on the data directory. Replace the node if other replicas are
            intact; otherwise restore a backup or run "sudo drmqctl log salvage".

      - alert: DrmqCorruptionNotRepaired
        expr: drmq_scrub_corrupt_files{job="drmq"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
          summary: >-
            Shard {{ $labels.shard }} on {{ $labels.instance }} has corrupt files that the node cannot repair.
          description: >-
            Run "sudo drmqctl scrub status" to see the affected messages, and check the disk. Bring back any node that is down.
            If no replica has the messages, restore a backup or purge them.

      - alert: DrmqPurgeOverdue
        expr: drmq_cleaner_overdue{job="drmq"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
          summary: >-
            Shard {{ $labels.shard }} on {{ $labels.instance }} has kept purged messages for longer than log.clean_within.
          description: >-
            Look for cleaner errors in the journal, free disk space or raise log.clean_rate, and run "sudo drmqctl clean --wait".

      - alert: DrmqCheckpointsFailing
        expr: increase(drmq_checkpoint_failures_total{job="drmq"}[30m]) > 0
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
          summary: >-
            DRMQ node {{ $labels.instance }} failed to write a checkpoint of shard {{ $labels.shard }}.
          description: >-
            The journal has the cause, which is usually a full or failing disk. Recovery after a crash takes longer until
            a checkpoint succeeds.

  - name: drmq-load
    rules:
      - alert: DrmqNodeSlow
        expr: drmq_node_slow{job="drmq"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            DRMQ node {{ $labels.instance }} is much slower than its peers, because of its {{ $labels.cause }}.
          description: >-
            Leaders and readers have moved to other nodes. Run "sudo drmqctl status" for the figure, and repair that machine.

      - alert: DrmqSyncSlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(drmq_fsync_seconds_bucket{job="drmq"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            More than 1% of the disk syncs on {{ $labels.instance }} take over 250 ms.
          description: >-
            Check the disk for errors and for other programs that use it. "sudo drmqctl transfer-leader" moves a leadership to
            a faster node.

      - alert: DrmqProduceSlow
        expr: histogram_quantile(0.99, sum by (cluster, instance, le) (rate(drmq_produce_seconds_bucket{job="drmq"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            More than 1% of the produce requests on {{ $labels.instance }} take over 500 ms.
          description: >-
            Compare sync latency, CPU use and replica lag on the dashboards. If the leader lacks CPU time, send larger
            batches or add shards.

      - alert: DrmqConnectionsNearLimit
        expr: drmq_connections{job="drmq"} / drmq_connections_limit{job="drmq"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            DRMQ node {{ $labels.instance }} uses more than 90% of its connections.
          description: >-
            Look for a client that leaks connections, or raise limits.connections.

      - alert: DrmqFilesNearLimit
        expr: process_open_fds{job="drmq"} / process_max_fds{job="drmq"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
          summary: >-
            DRMQ node {{ $labels.instance }} uses more than 90% of its file descriptors.
          description: >-
            Raise LimitNOFILE in the service unit and restart the node.

  # The totals of a group move between nodes with the leadership. These rules sum them before comparing, because
  # increase() would count such a move as growth.
  - name: drmq-groups
    rules:
      - alert: DrmqGroupLagGrowing
        expr: |-
          sum by (cluster, group, topic) (drmq_group_due_messages{job="drmq"}) > 10000
          and deriv(sum by (cluster, group, topic) (drmq_group_due_messages{job="drmq"})[10m:1m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
          summary: >-
            Group {{ $labels.group }} is falling behind on topic {{ $labels.topic }}.
          description: >-
            Run "sudo drmqctl groups describe" to see whether the group is paused or has no members. Otherwise add consumers.

      - alert: DrmqGroupStalled
        expr: max by (cluster, group, topic) (drmq_group_oldest_due_seconds{job="drmq"}) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
          summary: >-
            A message in topic {{ $labels.topic }} has waited more than 10 minutes for group {{ $labels.group }}.
          description: >-
            Run "sudo drmqctl groups describe" to see whether its consumers are running. Delete the group if it is no longer used.

      - alert: DrmqSchedulesStuck
        expr: sum by (cluster) (drmq_schedules{job="drmq",state=~"blocked|suspended"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-schedule-that-cannot-fire
          summary: >-
            Some schedules cannot fire.
          description: >-
            Run "sudo drmqctl schedules list" for the reasons.

      # A node's backup and drill cover only its own shards. DrmqProblem covers those that fail or are overdue.
      - alert: DrmqShardNotBackedUp
        expr: |-
          count by (cluster, shard) (drmq_raft_term{job="drmq"})
          and on (cluster) drmq_backup_scheduled{job="drmq",task!="drill"} == 1
          unless on (cluster, shard) (drmq_raft_term{job="drmq"} and on (instance) drmq_backup_scheduled{job="drmq",task!="drill"} == 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-failing-backup
          summary: >-
            Cluster {{ $labels.cluster }} takes backups, but none has shard {{ $labels.shard }}.
          description: >-
            Run "sudo drmqctl shards" for the shard's nodes, and enable a backup timer on them.

      - alert: DrmqMirrorStopped
        expr: min by (cluster, topic) (drmq_mirror_healthy{job="drmq"}) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-mirror-that-lags-or-has-stopped
          summary: >-
            Mirrored topic {{ $labels.topic }} is not being copied.
          description: >-
            Run "sudo drmqctl mirrors list" for the reason.

      - alert: DrmqMirrorLagging
        expr: |-
          max by (cluster, topic) (drmq_mirror_lag_seconds{job="drmq"}) > 60
          unless min by (cluster, topic) (drmq_mirror_healthy{job="drmq"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-mirror-that-lags-or-has-stopped
          summary: >-
            Mirrored topic {{ $labels.topic }} is more than a minute behind its source.
          description: >-
            A failover now would lose the newer messages. Run "sudo drmqctl mirrors list" to see whether it is catching up.

      - alert: DrmqOutboxStuck
        expr: max by (cluster, code) (drmq_problems{job="drmq",code=~"outbox-stuck|outbox-silent"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
          summary: >-
            Jobs may be waiting in an application's database ({{ $labels.code }}).
          description: >-
            Check that its workers run, and run "drmq-tasks APP --outbox list". The metric drmq_outbox_rows names the database.

      # The longer ranges find a task that runs rarely, and has failed at least twice without a success.
      - alert: DrmqTaskFailing
        expr: |-
          sum by (cluster, group, topic, task) (rate(drmq_task_runs_total{job="drmq",outcome=~"failed|dead"}[10m]))
          > sum by (cluster, group, topic, task) (rate(drmq_task_runs_total{job="drmq"}[10m])) / 2
          or (
            sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome=~"failed|dead"}[1h])) > 1.5
            unless sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome!~"failed|dead"}[1h])) > 0
            or sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome=~"failed|dead"}[6h])) > 1.5
            unless sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome!~"failed|dead"}[6h])) > 0
            or sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome=~"failed|dead"}[50h])) > 1.5
            unless sum by (cluster, group, topic, task) (increase(drmq_task_runs_total{job="drmq",outcome!~"failed|dead"}[50h])) > 0
          ) and sum by (cluster, group, topic, task) (drmq_task_runs_total{job="drmq"})
        for: 15m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
          summary: >-
            Most runs of task {{ $labels.task }} in topic {{ $labels.topic }} fail.
          description: >-
            Run "sudo drmqctl jobs history" with the topic and --failed for the errors.

      - alert: DrmqDeadLetters
        expr: |-
          sum by (cluster, group, topic) (drmq_group_dead_total{job="drmq"})
          > max_over_time(sum by (cluster, group, topic) (drmq_group_dead_total{job="drmq"})[10m:1m] offset 15m)
        for: 2m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
          summary: >-
            Group {{ $labels.group }} has new dead letters from topic {{ $labels.topic }}.
          description: >-
            Run "sudo drmqctl dlq show" for the reasons. Fix the consumer, then run "sudo drmqctl dlq retry".

      - alert: DrmqGroupLostMessages
        expr: |-
          sum by (cluster, group, topic) (drmq_group_lost_total{job="drmq"})
          > max_over_time(sum by (cluster, group, topic) (drmq_group_lost_total{job="drmq"})[10m:1m] offset 15m)
        for: 2m
        labels: {severity: critical}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
          summary: >-
            Group {{ $labels.group }} skipped messages of topic {{ $labels.topic }} that were deleted or corrupt.
          description: >-
            If retention deleted them, raise log.max_bytes or log.max_age, or add consumers. Otherwise look for corruption
            in the journals.

      - alert: DrmqTransactionOpenTooLong
        expr: max by (cluster) (drmq_transaction_oldest_open_seconds{job="drmq"}) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
          summary: >-
            A transaction has been open for more than five minutes, and holds back the readers of its partitions.
          description: >-
            Run "sudo drmqctl transactions list". If its producer is gone, run "sudo drmqctl transactions abort".

      - alert: DrmqColdStorageFailing
        expr: drmq_cold_failing{job="drmq"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#cold-storage-is-unavailable
          summary: >-
            {{ $labels.instance }} cannot upload, read or delete cold data.
          description: >-
            Run "sudo drmqctl cold status" for the reason. Meanwhile, messages stay on the local disks and cold reads wait.

      - alert: DrmqColdUploadLag
        expr: max by (cluster) (drmq_cold_upload_lag_seconds{job="drmq"}) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#cold-storage-is-unavailable
          summary: >-
            Messages have waited for more than an hour to be uploaded to the bucket.
          description: >-
            Run "sudo drmqctl cold status". The local disks fill up, and a restore from the bucket would lack these messages.
