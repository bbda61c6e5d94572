# SPDX-License-Identifier: Apache-2.0
#
# Cases for `promtool test rules`. In each, the alert must fire for cluster "bad", but not a minute earlier, and must not
# fire for cluster "good". monitoring.bats requires both kinds of check for every alert.
rule_files:
  - ../../deploy/prometheus/drmq-alerts.yml
evaluation_interval: 1m
tests:
  - name: DrmqNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="drmq",cluster="bad",instance="bad:9092"}', values: 0x60}
      - {series: 'up{job="drmq",cluster="good",instance="good:9092"}', values: 1 0 1x60}
    alert_rule_test:
      - {alertname: DrmqNodeDown, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqNodeDown
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                DRMQ node bad:9092 cannot be scraped.
              description: >-
                Check the service and its journal on that machine, and the network path from Prometheus. If the disk is lost,
                run "sudo drmqctl cluster join" with --replace.

  - name: DrmqCertificateExpiring
    interval: 1m
    input_series:
      - {series: 'drmq_tls_certificate_expiry_seconds{job="drmq",cluster="bad",instance="bad:9092"}', values: 1209000x60}
      - {series: 'drmq_tls_certificate_expiry_seconds{job="drmq",cluster="good",instance="good:9092"}', values: 1300000x60}
      - {series: 'drmq_tls_certificate_expiry_seconds{job="drmq",cluster="good",instance="plain:9092"}', values: 0x60}
    alert_rule_test:
      - {alertname: DrmqCertificateExpiring, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqCertificateExpiring
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#an-expiring-certificate
              summary: >-
                The TLS certificate of DRMQ node bad:9092 expires within two weeks, or has expired.
              description: >-
                With the private CA, renewal has failed: read the journal, and run "sudo drmqctl cluster address" on that machine.
                Otherwise replace the certificate. The node reads the files again by itself; systemd credentials need a restart.

  - name: DrmqNodeUnhealthy
    interval: 1m
    input_series:
      - {series: 'drmq_healthy{job="drmq",cluster="bad",instance="bad:9092"}', values: 0x60}
      - {series: 'drmq_healthy{job="drmq",cluster="good",instance="good:9092"}', values: 1 0 1x60}
    alert_rule_test:
      - {alertname: DrmqNodeUnhealthy, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqNodeUnhealthy
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
              summary: >-
                DRMQ node bad:9092 fails its health check.
              description: >-
                Run "sudo drmqctl status" on that machine for the cause. If it gets no response, read "sudo journalctl -u drmqd@node1".

  - name: DrmqGatewayDown
    interval: 1m
    input_series:
      - {series: 'drmq_problems{job="drmq",cluster="bad",instance="bad:9092",code="gateway-down",severity="degraded"}', values: 1x60}
      - {series: 'drmq_problems{job="drmq",cluster="good",instance="good:9092",code="gateway-down",severity="degraded"}', values: 1 0x60}
    alert_rule_test:
      - {alertname: DrmqGatewayDown, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqGatewayDown
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092", code: "gateway-down"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
              summary: >-
                The gateway of DRMQ node bad:9092 is not serving.
              description: >-
                HTTP and SQS clients that know only this gateway have stopped. The node's journal has the cause.

  - name: DrmqProblem
    interval: 1m
    input_series:
      - {series: 'drmq_problems{job="drmq",cluster="bad",instance="bad:9092",code="transaction-ids-limit",severity="degraded"}', values: 1x60}
      - {series: 'drmq_problems{job="drmq",cluster="good",instance="good:9092",code="transaction-ids-limit",severity="degraded"}', values: 1 0x60}
      - {series: 'drmq_problems{job="drmq",cluster="good",instance="good:9092",code="node-draining",severity="degraded"}', values: 1x60}
    alert_rule_test:
      - {alertname: DrmqProblem, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqProblem
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", code: "transaction-ids-limit"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
              summary: >-
                Cluster bad has the problem transaction-ids-limit.
              description: >-
                Run "sudo drmqctl status" for the details and the next step.

  - name: DrmqNodeRestarting
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="drmq",cluster="bad",instance="bad:9092"}', values: 1 2 3 4x60}
      - {series: 'process_start_time_seconds{job="drmq",cluster="good",instance="good:9092"}', values: 1 2x60}
    alert_rule_test:
      - {alertname: DrmqNodeRestarting, eval_time: 2m, exp_alerts: []}
      - alertname: DrmqNodeRestarting
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                DRMQ node bad:9092 restarted at least three times in 30 minutes.
              description: >-
                Look for a fatal error or an out-of-memory kill in the journal of that machine.

  - name: DrmqShardHasNoLeader
    interval: 1m
    input_series:
      - {series: 'drmq_raft_state{job="drmq",cluster="bad",instance="bad:9092",shard="1",state="leader"}', values: 0x60}
      - {series: 'drmq_raft_state{job="drmq",cluster="good",instance="good:9092",shard="1",state="leader"}', values: 1x60}
    alert_rule_test:
      - {alertname: DrmqShardHasNoLeader, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqShardHasNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "bad", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-quorum
              summary: >-
                Shard 1 of cluster bad has no leader and accepts no writes.
              description: >-
                Run "sudo drmqctl nodes", and restore nodes or links until a majority of the replicas can reach each other. Use
                "sudo drmqctl node recover" only if the majority is lost permanently.

  - name: DrmqServerErrors
    interval: 1m
    input_series:
      - {series: 'drmq_errors_total{job="drmq",cluster="bad",instance="bad:9092",code="BUSY"}', values: 0+60x60}
      - {series: 'drmq_errors_total{job="drmq",cluster="good",instance="good:9092",code="BUSY"}', values: 0+1x60}
    alert_rule_test:
      - {alertname: DrmqServerErrors, eval_time: 5m, exp_alerts: []}
      - alertname: DrmqServerErrors
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", instance: "bad:9092", code: "BUSY"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                DRMQ node bad:9092 keeps returning BUSY to clients.
              description: >-
                For BUSY and TIMED_OUT, check the limits and the sync latency on the Performance dashboard. For other errors,
                read the node's journal.

  - name: DrmqReplicaUnresponsive
    interval: 1m
    input_series:
      - {series: 'drmq_member_active{job="drmq",cluster="bad",instance="bad:9092",shard="1",node="2"}', values: 0x60}
      - {series: 'drmq_member_active{job="drmq",cluster="good",instance="good:9092",shard="1",node="2"}', values: 1 0 1x60}
    alert_rule_test:
      - {alertname: DrmqReplicaUnresponsive, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqReplicaUnresponsive
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", shard: "1", node: "2"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                Node 2 does not replicate shard 1 of cluster bad.
              description: >-
                The shard tolerates fewer failures. Run "sudo drmqctl nodes" to see whether the node or a link is down, and restore
                it.

  - name: DrmqReplicaLagging
    interval: 1m
    input_series:
      - {series: 'drmq_member_lag_seconds{job="drmq",cluster="bad",instance="bad:9092",shard="1",node="2"}', values: 31x60}
      - {series: 'drmq_member_lag_seconds{job="drmq",cluster="good",instance="good:9092",shard="1",node="2"}', values: 29x60}
    alert_rule_test:
      - {alertname: DrmqReplicaLagging, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqReplicaLagging
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", shard: "1", node: "2"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                Node 2 is more than 30 seconds behind on shard 1 of cluster bad.
              description: >-
                Run "sudo drmqctl shards" to see whether the lag shrinks. If it does not, check the disk and the network of that
                node.

  - name: DrmqTopicsLackReplicas
    interval: 1m
    input_series:
      - {series: 'drmq_shards_short_of_replicas{job="drmq",cluster="bad",instance="bad:9092"}', values: 1x60}
      - {series: 'drmq_shards_short_of_replicas{job="drmq",cluster="good",instance="good:9092"}', values: 1 0x60}
    alert_rule_test:
      - {alertname: DrmqTopicsLackReplicas, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqTopicsLackReplicas
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                Topics of cluster bad have fewer replicas than they asked for.
              description: >-
                They tolerate fewer failures. Run "sudo drmqctl status" for the shards, and add a data node.

  - name: DrmqTopicsLackRacks
    interval: 1m
    input_series:
      - {series: 'drmq_shards_short_of_racks{job="drmq",cluster="bad",instance="bad:9092"}', values: 1x60}
      - {series: 'drmq_shards_short_of_racks{job="drmq",cluster="good",instance="good:9092"}', values: 1 0x60}
    alert_rule_test:
      - {alertname: DrmqTopicsLackRacks, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqTopicsLackRacks
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-lost-node
              summary: >-
                Rack-aware topics of cluster bad are in too few racks.
              description: >-
                The loss of one rack may stop them. Run "sudo drmqctl status" for the shards and "sudo drmqctl nodes" for the racks.
                Add a data node in another rack, and check that balancing is not paused.

  - name: DrmqFrequentElections
    interval: 1m
    input_series:
      - {series: 'drmq_raft_term{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 1x20 8x40}
      - {series: 'drmq_raft_term{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 1x20 4x40}
    alert_rule_test:
      - {alertname: DrmqFrequentElections, eval_time: 20m, exp_alerts: []}
      - alertname: DrmqFrequentElections
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                Shard 1 of cluster bad had more than five elections in 15 minutes.
              description: >-
                Run "sudo drmqctl watch" for the causes. Look for packet loss, a slow disk or a lack of CPU time.

  - name: DrmqReplicasDiffer
    interval: 1m
    input_series:
      - {series: 'drmq_checkpoint_mismatches_total{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 0 1x60}
      - {series: 'drmq_checkpoint_mismatches_total{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 0x60}
    alert_rule_test:
      - {alertname: DrmqReplicasDiffer, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqReplicasDiffer
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: "drmq", cluster: "bad", instance: "bad:9092", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
              summary: >-
                The state of shard 1 on bad:9092 differed from that of another replica.
              description: >-
                The journal names the other node. Keep a copy of both data directories, check the memory of both machines, and
                report the problem as a bug.

  - name: DrmqDiskFull
    interval: 1m
    input_series:
      - {series: 'drmq_log_disk_full{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 1x60}
      - {series: 'drmq_log_disk_full{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 0x60}
    alert_rule_test:
      - {alertname: DrmqDiskFull, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqDiskFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
              summary: >-
                DRMQ node bad:9092 rejects messages because its disk is full.
              description: >-
                Enlarge the file system, delete snapshots, or lower log.max_bytes or log.max_age. The node resumes without a
                restart.

  - name: DrmqDiskSpaceLow
    interval: 1m
    input_series:
      - {series: 'drmq_disk_free_bytes{job="drmq",cluster="bad",instance="bad:9092"}', values: 9x60}
      - {series: 'drmq_disk_total_bytes{job="drmq",cluster="bad",instance="bad:9092"}', values: 100x60}
      - {series: 'drmq_disk_free_bytes{job="drmq",cluster="good",instance="good:9092"}', values: 11x60}
      - {series: 'drmq_disk_total_bytes{job="drmq",cluster="good",instance="good:9092"}', values: 100x60}
    alert_rule_test:
      - {alertname: DrmqDiskSpaceLow, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqDiskSpaceLow
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
              summary: >-
                DRMQ node bad:9092 has less than 10% of its disk free.
              description: >-
                Enlarge the file system, delete snapshots, or lower log.max_bytes or log.max_age.

  - name: DrmqDiskFillingUp
    interval: 1m
    input_series:
      - {series: 'drmq_disk_free_bytes{job="drmq",cluster="bad",instance="bad:9092"}', values: 3000-20x60}
      - {series: 'drmq_disk_total_bytes{job="drmq",cluster="bad",instance="bad:9092"}', values: 10000x60}
      - {series: 'drmq_disk_free_bytes{job="drmq",cluster="good",instance="good:9092"}', values: 3000-1x60}
      - {series: 'drmq_disk_total_bytes{job="drmq",cluster="good",instance="good:9092"}', values: 10000x60}
    alert_rule_test:
      - {alertname: DrmqDiskFillingUp, eval_time: 30m, exp_alerts: []}
      - alertname: DrmqDiskFillingUp
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
              summary: >-
                The disk of DRMQ node bad:9092 will be full within four hours at the current rate.
              description: >-
                Find the busiest topics on the Cluster Overview dashboard. Enlarge the file system, or set log.max_bytes.

  - name: DrmqLogCorrupt
    interval: 1m
    input_series:
      - {series: 'drmq_log_damaged_regions{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 0 1x60}
      - {series: 'drmq_log_damaged_regions{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 0x60}
    alert_rule_test:
      - {alertname: DrmqLogCorrupt, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqLogCorrupt
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: critical, job: "drmq", cluster: "bad", instance: "bad:9092", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
              summary: >-
                The log of shard 1 on bad:9092 has corrupt regions.
              description: >-
                Check the disk, and run "sudo drmqctl log verify" on the data directory. Replace the node if other replicas are
                intact; otherwise restore a backup or run "sudo drmqctl log salvage".

  - name: DrmqCorruptionNotRepaired
    interval: 1m
    input_series:
      - {series: 'drmq_scrub_corrupt_files{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 0 1x60}
      - {series: 'drmq_scrub_corrupt_files{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 0 1 1 0x60}
    alert_rule_test:
      - {alertname: DrmqCorruptionNotRepaired, eval_time: 2m, exp_alerts: []}
      - alertname: DrmqCorruptionNotRepaired
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, job: "drmq", cluster: "bad", instance: "bad:9092", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#corruption
              summary: >-
                Shard 1 on bad:9092 has corrupt files that the node cannot repair.
              description: >-
                Run "sudo drmqctl scrub status" to see the affected messages, and check the disk. Bring back any node that is down.
                If no replica has the messages, restore a backup or purge them.

  - name: DrmqPurgeOverdue
    interval: 1m
    input_series:
      - {series: 'drmq_cleaner_overdue{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 1x60}
      - {series: 'drmq_cleaner_overdue{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 1 0x60}
    alert_rule_test:
      - {alertname: DrmqPurgeOverdue, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqPurgeOverdue
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
              summary: >-
                Shard 1 on bad:9092 has kept purged messages for longer than log.clean_within.
              description: >-
                Look for cleaner errors in the journal, free disk space or raise log.clean_rate, and run "sudo drmqctl clean
                --wait".

  - name: DrmqCheckpointsFailing
    interval: 1m
    input_series:
      - {series: 'drmq_checkpoint_failures_total{job="drmq",cluster="bad",instance="bad:9092",shard="1"}', values: 0 1x60}
      - {series: 'drmq_checkpoint_failures_total{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 3x60}
    alert_rule_test:
      - {alertname: DrmqCheckpointsFailing, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqCheckpointsFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092", shard: "1"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-full-disk
              summary: >-
                DRMQ node bad:9092 failed to write a checkpoint of shard 1.
              description: >-
                The journal has the cause, which is usually a full or failing disk. Recovery after a crash takes longer until
                a checkpoint succeeds.

  - name: DrmqNodeSlow
    interval: 1m
    input_series:
      - {series: 'drmq_node_slow{job="drmq",cluster="bad",instance="bad:9092",cause="disk"}', values: 1x10}
      - {series: 'drmq_node_slow{job="drmq",cluster="good",instance="good:9092",cause="disk"}', values: 0x10}
    alert_rule_test:
      - {alertname: DrmqNodeSlow, eval_time: 0m, exp_alerts: []}
      - alertname: DrmqNodeSlow
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: drmq, cluster: "bad", instance: "bad:9092", cause: disk}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                DRMQ node bad:9092 is much slower than its peers, because of its disk.
              description: >-
                Leaders and readers have moved to other nodes. Run "sudo drmqctl status" for the figure, and repair that machine.

  - name: DrmqSyncSlow
    interval: 1m
    input_series:
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="0.25"}', values: 0+90x60}
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="2.5"}', values: 0+100x60}
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="+Inf"}', values: 0+100x60}
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="0.25"}', values: 0+100x60}
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="2.5"}', values: 0+100x60}
      - {series: 'drmq_fsync_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="+Inf"}', values: 0+100x60}
    alert_rule_test:
      - {alertname: DrmqSyncSlow, eval_time: 10m, exp_alerts: []}
      - alertname: DrmqSyncSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                More than 1% of the disk syncs on bad:9092 take over 250 ms.
              description: >-
                Check the disk for errors and for other programs that use it. "sudo drmqctl transfer-leader" moves a leadership to
                a faster node.

  - name: DrmqProduceSlow
    interval: 1m
    input_series:
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="0.5"}', values: 0+90x60}
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="2.5"}', values: 0+100x60}
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="bad",instance="bad:9092",le="+Inf"}', values: 0+100x60}
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="0.5"}', values: 0+100x60}
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="2.5"}', values: 0+100x60}
      - {series: 'drmq_produce_seconds_bucket{job="drmq",cluster="good",instance="good:9092",le="+Inf"}', values: 0+100x60}
    alert_rule_test:
      - {alertname: DrmqProduceSlow, eval_time: 10m, exp_alerts: []}
      - alertname: DrmqProduceSlow
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                More than 1% of the produce requests on bad:9092 take over 500 ms.
              description: >-
                Compare sync latency, CPU use and replica lag on the dashboards. If the leader lacks CPU time, send larger
                batches or add shards.

  - name: DrmqConnectionsNearLimit
    interval: 1m
    input_series:
      - {series: 'drmq_connections{job="drmq",cluster="bad",instance="bad:9092"}', values: 91x60}
      - {series: 'drmq_connections_limit{job="drmq",cluster="bad",instance="bad:9092"}', values: 100x60}
      - {series: 'drmq_connections{job="drmq",cluster="good",instance="good:9092"}', values: 89x60}
      - {series: 'drmq_connections_limit{job="drmq",cluster="good",instance="good:9092"}', values: 100x60}
    alert_rule_test:
      - {alertname: DrmqConnectionsNearLimit, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqConnectionsNearLimit
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                DRMQ node bad:9092 uses more than 90% of its connections.
              description: >-
                Look for a client that leaks connections, or raise limits.connections.

  - name: DrmqFilesNearLimit
    interval: 1m
    input_series:
      - {series: 'process_open_fds{job="drmq",cluster="bad",instance="bad:9092"}', values: 91x60}
      - {series: 'process_max_fds{job="drmq",cluster="bad",instance="bad:9092"}', values: 100x60}
      - {series: 'process_open_fds{job="drmq",cluster="good",instance="good:9092"}', values: 89x60}
      - {series: 'process_max_fds{job="drmq",cluster="good",instance="good:9092"}', values: 100x60}
    alert_rule_test:
      - {alertname: DrmqFilesNearLimit, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqFilesNearLimit
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-slow-or-overloaded-node
              summary: >-
                DRMQ node bad:9092 uses more than 90% of its file descriptors.
              description: >-
                Raise LimitNOFILE in the service unit and restart the node.

  - name: DrmqGroupLagGrowing
    interval: 1m
    input_series:
      - {series: 'drmq_group_due_messages{job="drmq",cluster="bad",instance="bad:9092",group="billing",topic="orders"}', values: 20000+100x60}
      - {series: 'drmq_group_due_messages{job="drmq",cluster="good",instance="good:9092",group="billing",topic="orders"}', values: 90000-100x60}
    alert_rule_test:
      - {alertname: DrmqGroupLagGrowing, eval_time: 15m, exp_alerts: []}
      - alertname: DrmqGroupLagGrowing
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "billing", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
              summary: >-
                Group billing is falling behind on topic orders.
              description: >-
                Run "sudo drmqctl groups describe" to see whether the group is paused or has no members. Otherwise add consumers.

  - name: DrmqGroupStalled
    interval: 1m
    input_series:
      - {series: 'drmq_group_oldest_due_seconds{job="drmq",cluster="bad",instance="bad:9092",group="billing",topic="orders"}', values: 0+60x20}
      - {series: 'drmq_group_oldest_due_seconds{job="drmq",cluster="good",instance="good:9092",group="billing",topic="orders"}', values: 500x20}
    alert_rule_test:
      - {alertname: DrmqGroupStalled, eval_time: 15m, exp_alerts: []}
      - alertname: DrmqGroupStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "billing", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
              summary: >-
                A message in topic orders has waited more than 10 minutes for group billing.
              description: >-
                Run "sudo drmqctl groups describe" to see whether its consumers are running. Delete the group if it is no longer used.

  - name: DrmqSchedulesStuck
    interval: 1m
    input_series:
      - {series: 'drmq_schedules{job="drmq",cluster="bad",instance="bad:9092",state="blocked"}', values: 1x10}
      - {series: 'drmq_schedules{job="drmq",cluster="good",instance="good:9092",state="blocked"}', values: 0x10}
      - {series: 'drmq_schedules{job="drmq",cluster="good",instance="good:9092",state="paused"}', values: 1x10}
    alert_rule_test:
      - {alertname: DrmqSchedulesStuck, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqSchedulesStuck
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-schedule-that-cannot-fire
              summary: >-
                Some schedules cannot fire.
              description: >-
                Run "sudo drmqctl schedules list" for the reasons.

  - name: DrmqShardNotBackedUp
    interval: 1m
    input_series:
      - {series: 'drmq_backup_scheduled{job="drmq",cluster="bad",instance="a:9092",task="backup"}', values: 1x70}
      - {series: 'drmq_backup_scheduled{job="drmq",cluster="bad",instance="b:9092",task="backup"}', values: 0x70}
      - {series: 'drmq_backup_scheduled{job="drmq",cluster="bad",instance="b:9092",task="drill"}', values: 1x70}
      - {series: 'drmq_raft_term{job="drmq",cluster="bad",instance="a:9092",shard="1"}', values: 1x70}
      - {series: 'drmq_raft_term{job="drmq",cluster="bad",instance="b:9092",shard="1"}', values: 1x70}
      - {series: 'drmq_raft_term{job="drmq",cluster="bad",instance="b:9092",shard="2"}', values: 1x70}
      - {series: 'drmq_backup_scheduled{job="drmq",cluster="good",instance="good:9092",task="backup"}', values: 0x70}
      - {series: 'drmq_raft_term{job="drmq",cluster="good",instance="good:9092",shard="1"}', values: 1x70}
    alert_rule_test:
      - {alertname: DrmqShardNotBackedUp, eval_time: 59m, exp_alerts: []}
      - alertname: DrmqShardNotBackedUp
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", shard: "2"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-failing-backup
              summary: >-
                Cluster bad takes backups, but none has shard 2.
              description: >-
                Run "sudo drmqctl shards" for the shard's nodes, and enable a backup timer on them.

  - name: DrmqMirrorStopped
    interval: 1m
    input_series:
      - {series: 'drmq_mirror_healthy{job="drmq",cluster="bad",instance="bad:9092",topic="orders"}', values: 0x10}
      - {series: 'drmq_mirror_healthy{job="drmq",cluster="good",instance="good:9092",topic="orders"}', values: 1x10}
    alert_rule_test:
      - {alertname: DrmqMirrorStopped, eval_time: 1m, exp_alerts: []}
      - alertname: DrmqMirrorStopped
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-mirror-that-lags-or-has-stopped
              summary: >-
                Mirrored topic orders is not being copied.
              description: >-
                Run "sudo drmqctl mirrors list" for the reason.

  - name: DrmqMirrorLagging
    interval: 1m
    input_series:
      - {series: 'drmq_mirror_lag_seconds{job="drmq",cluster="bad",instance="bad:9092",topic="orders"}', values: 90x10}
      - {series: 'drmq_mirror_healthy{job="drmq",cluster="bad",instance="bad:9092",topic="orders"}', values: 1x10}
      - {series: 'drmq_mirror_lag_seconds{job="drmq",cluster="good",instance="good:9092",topic="orders"}', values: 2x10}
      - {series: 'drmq_mirror_lag_seconds{job="drmq",cluster="stopped",instance="stopped:9092",topic="orders"}', values: 90x10}
      - {series: 'drmq_mirror_healthy{job="drmq",cluster="stopped",instance="stopped:9092",topic="orders"}', values: 0x10}
    alert_rule_test:
      - {alertname: DrmqMirrorLagging, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqMirrorLagging
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-mirror-that-lags-or-has-stopped
              summary: >-
                Mirrored topic orders is more than a minute behind its source.
              description: >-
                A failover now would lose the newer messages. Run "sudo drmqctl mirrors list" to see whether it is catching up.

  - name: DrmqOutboxStuck
    interval: 1m
    input_series:
      - {series: 'drmq_problems{job="drmq",cluster="bad",instance="bad:9092",code="outbox-stuck",severity="degraded"}', values: 1x10}
      - {series: 'drmq_problems{job="drmq",cluster="good",instance="good:9092",code="outbox-stuck",severity="degraded"}', values: 0x10}
    alert_rule_test:
      - {alertname: DrmqOutboxStuck, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqOutboxStuck
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", code: "outbox-stuck"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#problem-codes
              summary: >-
                Jobs may be waiting in an application's database (outbox-stuck).
              description: >-
                Check that its workers run, and run "drmq-tasks APP --outbox list". The metric drmq_outbox_rows names the database.

  - name: DrmqTaskFailing
    interval: 1m
    input_series:
      - {series: 'drmq_task_runs_total{job="drmq",cluster="bad",instance="bad:9092",group="g",topic="mail",task="welcome",outcome="failed"}', values: 0+6x30}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="bad",instance="bad:9092",group="g",topic="mail",task="welcome",outcome="done"}', values: 0+4x30}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="good",instance="good:9092",group="g",topic="mail",task="welcome",outcome="failed"}', values: 0+4x30}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="good",instance="good:9092",group="g",topic="mail",task="welcome",outcome="done"}', values: 0+6x30}
    alert_rule_test:
      - {alertname: DrmqTaskFailing, eval_time: 14m, exp_alerts: []}
      - alertname: DrmqTaskFailing
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "g", topic: "mail", task: "welcome"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
              summary: >-
                Most runs of task welcome in topic mail fail.
              description: >-
                Run "sudo drmqctl jobs history" with the topic and --failed for the errors.

  - name: DrmqTaskFailing, every 15 minutes until it recovers
    interval: 1m
    input_series:
      - {series: 'drmq_task_runs_total{job="drmq",cluster="bad",instance="bad:9092",group="g",topic="mail",task="welcome",outcome="dead"}', values: 0x14 1x14 2x14 3x14 4x14 5x30}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="bad",instance="bad:9092",group="g",topic="mail",task="welcome",outcome="done"}', values: 0x4 1x84 2x15}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="once",instance="once:9092",group="g",topic="mail",task="welcome",outcome="failed"}', values: 0x14 1x90}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="retried",instance="retried:9092",group="g",topic="mail",task="welcome",outcome="failed"}', values: 0x14 1x14 2x14 3x14 4x14 5x30}
      - {series: 'drmq_task_runs_total{job="drmq",cluster="retried",instance="retried:9092",group="g",topic="mail",task="welcome",outcome="done"}', values: 0x14 1x14 2x14 3x14 4x14 5x30}
    alert_rule_test:
      - alertname: DrmqTaskFailing
        eval_time: 88m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "g", topic: "mail", task: "welcome"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
              summary: >-
                Most runs of task welcome in topic mail fail.
              description: >-
                Run "sudo drmqctl jobs history" with the topic and --failed for the errors.
      - {alertname: DrmqTaskFailing, eval_time: 92m, exp_alerts: []}

  - name: DrmqTaskFailing, every hour until its topic is deleted
    interval: 1m
    input_series:
      - {series: 'drmq_task_runs_total{job="drmq",cluster="bad",instance="bad:9092",group="g",topic="mail",task="welcome",outcome="dead"}', values: 0x4 1x64 2x25 stale}
    alert_rule_test:
      - alertname: DrmqTaskFailing
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "g", topic: "mail", task: "welcome"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
              summary: >-
                Most runs of task welcome in topic mail fail.
              description: >-
                Run "sudo drmqctl jobs history" with the topic and --failed for the errors.
      - {alertname: DrmqTaskFailing, eval_time: 100m, exp_alerts: []}

  - name: DrmqDeadLetters
    interval: 1m
    input_series:
      - {series: 'drmq_group_dead_total{job="drmq",cluster="bad",instance="bad:9092",group="billing",topic="orders"}', values: 5x30 6x30}
      - {series: 'drmq_group_dead_total{job="drmq",cluster="good",instance="good:9092",group="billing",topic="orders"}', values: 5x30 stale}
      - {series: 'drmq_group_dead_total{job="drmq",cluster="good",group="billing",topic="orders",instance="other:9092"}', values: _x31 5x30}
    alert_rule_test:
      - {alertname: DrmqDeadLetters, eval_time: 32m, exp_alerts: []}
      - alertname: DrmqDeadLetters
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad", group: "billing", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-poison-message
              summary: >-
                Group billing has new dead letters from topic orders.
              description: >-
                Run "sudo drmqctl dlq show" for the reasons. Fix the consumer, then run "sudo drmqctl dlq retry".

  - name: DrmqGroupLostMessages
    interval: 1m
    input_series:
      - {series: 'drmq_group_lost_total{job="drmq",cluster="bad",instance="bad:9092",group="billing",topic="orders"}', values: 5x30 6x30}
      - {series: 'drmq_group_lost_total{job="drmq",cluster="good",instance="good:9092",group="billing",topic="orders"}', values: 5x30 stale}
      - {series: 'drmq_group_lost_total{job="drmq",cluster="good",group="billing",topic="orders",instance="other:9092"}', values: _x31 5x30}
    alert_rule_test:
      - {alertname: DrmqGroupLostMessages, eval_time: 32m, exp_alerts: []}
      - alertname: DrmqGroupLostMessages
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: "bad", group: "billing", topic: "orders"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
              summary: >-
                Group billing skipped messages of topic orders that were deleted or corrupt.
              description: >-
                If retention deleted them, raise log.max_bytes or log.max_age, or add consumers. Otherwise look for corruption
                in the journals.

  - name: DrmqTransactionOpenTooLong
    interval: 1m
    input_series:
      - {series: 'drmq_transaction_oldest_open_seconds{job="drmq",cluster="bad",instance="bad:9092"}', values: 0+60x10}
      - {series: 'drmq_transaction_oldest_open_seconds{job="drmq",cluster="good",instance="good:9092"}', values: 50x10}
    alert_rule_test:
      - {alertname: DrmqTransactionOpenTooLong, eval_time: 6m, exp_alerts: []}
      - alertname: DrmqTransactionOpenTooLong
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#a-growing-backlog
              summary: >-
                A transaction has been open for more than five minutes, and holds back the readers of its partitions.
              description: >-
                Run "sudo drmqctl transactions list". If its producer is gone, run "sudo drmqctl transactions abort".

  - name: DrmqColdStorageFailing
    interval: 1m
    input_series:
      - {series: 'drmq_cold_failing{job="drmq",cluster="bad",instance="bad:9092"}', values: 1x10}
      - {series: 'drmq_cold_failing{job="drmq",cluster="good",instance="good:9092"}', values: 1x2 0x8}
    alert_rule_test:
      - {alertname: DrmqColdStorageFailing, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqColdStorageFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: "drmq", cluster: "bad", instance: "bad:9092"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#cold-storage-is-unavailable
              summary: >-
                bad:9092 cannot upload, read or delete cold data.
              description: >-
                Run "sudo drmqctl cold status" for the reason. Meanwhile, messages stay on the local disks and cold reads wait.

  - name: DrmqColdUploadLag
    interval: 1m
    input_series:
      - {series: 'drmq_cold_upload_lag_seconds{job="drmq",cluster="bad",instance="bad:9092"}', values: 3700+60x10}
      - {series: 'drmq_cold_upload_lag_seconds{job="drmq",cluster="good",instance="good:9092"}', values: 600x10}
    alert_rule_test:
      - {alertname: DrmqColdUploadLag, eval_time: 4m, exp_alerts: []}
      - alertname: DrmqColdUploadLag
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cluster: "bad"}
            exp_annotations:
              runbook_url: file:///usr/share/doc/drmq/docs/runbooks.md#cold-storage-is-unavailable
              summary: >-
                Messages have waited for more than an hour to be uploaded to the bucket.
              description: >-
                Run "sudo drmqctl cold status". The local disks fill up, and a restore from the bucket would lack these messages.
