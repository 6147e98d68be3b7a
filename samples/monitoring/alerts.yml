# Alert rules for Prometheus. docs/operating/failures.md and docs/operating/monitoring.md have the remedies.
# They expect one job for each cluster, with a name that begins with `quorate`.
groups:
  - name: quorate
    rules:
      # Also when no node answers, and for a day after service discovery has lost them all.
      - alert: QuorateNoQuorum
        expr: >-
          max by (job) (quorate_has_quorum) == 0
          or (max by (job) (last_over_time(up{job=~"quorate.*"}[1d]))
          unless max by (job) (up{job=~"quorate.*"}) == 1)
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} reports a quorum, so nothing can be committed."

      - alert: QuorateNotWritable
        expr: min without (reason) (quorate_writable) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot commit. Its /health has the reason."

      - alert: QuorateMemberDown
        expr: max by (job, peer) (quorate_peer_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "No node of {{ $labels.job }} can reach node {{ $labels.peer }}."

      - alert: QuorateCannotLoseAnotherNode
        expr: >-
          max by (job) (quorate_can_lose) == 0
          and max by (job) (sum without (state) (quorate_members)) >= 3
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The next failure of a node can stop {{ $labels.job }}."

      - alert: QuorateNodeAlone
        expr: max by (job) (quorate_problems{kind="alone"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "One node of {{ $labels.job }} runs without its peer. Another failure stops the pair."

      - alert: QuorateArbiterUnusable
        expr: max by (job) (quorate_problems{kind="arbiter"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} cannot use its arbiter, and stops if its peer fails."

      - alert: QuorateUnresponsive
        expr: quorate_responsive == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The process of {{ $labels.instance }} is running, but its database is not responding."

      - alert: QuorateScrapeFailing
        expr: up{job=~"quorate.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus gets no metrics from {{ $labels.instance }}."

      - alert: QuorateDiskFull
        expr: quorate_storage_full == 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."

      - alert: QuorateDiskFailing
        expr: quorate_storage_stuck == 1 and quorate_storage_full == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is not accepting writes."

      - alert: QuorateWrongAddress
        expr: max by (job) (quorate_problems{kind="wrong_address"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} is not at its address in the member list."

      - alert: QuorateWouldNotRestart
        expr: max by (job) (quorate_problems{kind="restart"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} would fail to restart."

      - alert: QuorateCommitsSetAside
        expr: max by (job) (quorate_problems{kind="set_aside"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} has commits that the cluster discarded."

      - alert: QuorateWrongClock
        expr: max by (job) (quorate_problems{kind="clock"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} has the wrong time."

      - alert: QuorateNodesCutOff
        expr: max by (job) (quorate_problems{kind="unreachable"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Two running nodes of {{ $labels.job }} have no connection to each other."

      - alert: QuorateFlappingLeader
        expr: max by (job) (increase(quorate_leader_changes_total[15m])) > 4
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has changed its leader more than 4 times in 15 minutes."

      - alert: QuorateLagHigh
        expr: max by (job, peer) (quorate_replication_lag_seconds) > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.job }} is not catching up."

      - alert: QuorateCommitsSlow
        expr: histogram_quantile(0.99, rate(quorate_commit_latency_seconds_bucket[5m])) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One commit in 100 on {{ $labels.instance }} takes more than half a second."

      - alert: QuorateCommitsFailing
        expr: rate(quorate_commit_failures_total[1m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Commits on {{ $labels.instance }} keep failing for reasons other than conflicts."

      - alert: QuorateMemoryNearLimit
        expr: quorate_memory_bytes / quorate_memory_limit_bytes > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.pool }} records of {{ $labels.instance }} are near their limit."

      - alert: QuorateStateMismatchOrEnded
        expr: quorate_has_ended == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has left its cluster. Its log has the reason."

      - alert: QuorateCertificateDue
        expr: quorate_certificate_due == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Renew the {{ $labels.certificate }} certificate of {{ $labels.instance }}."

      - alert: QuorateCertificateExpiring
        expr: >-
          quorate_certificate_expiry_timestamp_seconds - time() < 3 * 86400
          and quorate_certificate_due == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 3 days, or has expired."

      # A checkpoint takes about as much as the records, and the log grows meanwhile.
      - alert: QuorateDiskNearlyFull
        expr: >-
          quorate_disk_free_bytes
          < 2 * sum without (pool) (quorate_memory_bytes) + 256 * 1024 * 1024
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} may be too full for the next checkpoint."

      - alert: QuorateSyncsSlow
        expr: histogram_quantile(0.99, rate(quorate_sync_latency_seconds_bucket[5m])) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One fsync in 100 on {{ $labels.instance }} takes more than 250 ms."

      - alert: QuorateProcessNearMemoryLimit
        expr: quorate_process_resident_bytes / quorate_process_limit_bytes > 0.9
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses over 90 % of its container's or machine's memory."

      # A rolling encryption ends sooner.
      - alert: QuorateNodeUnencrypted
        expr: quorate_encrypted == 0 and on (job) max by (job) (quorate_encrypted) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not encrypted, but other nodes are."

      - alert: QuorateBackupFailing
        expr: max by (job) (quorate_problems{kind="backup"}) > 0
        for: 6m
        labels: {severity: warning}
        annotations:
          summary: "A node of {{ $labels.job }} is failing to write its scheduled backups."

      # These two are for daily backups.
      - alert: QuorateBackupOld
        expr: time() - max by (job) (quorate_last_backup_timestamp_seconds) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} is more than 26 hours old."

      - alert: QuorateNoBackup
        expr: >-
          max by (job) (quorate_disk_free_bytes)
          unless max by (job) (quorate_last_backup_timestamp_seconds)
        for: 26h
        labels: {severity: warning}
        annotations:
          summary: "No node of {{ $labels.job }} knows of any backup."
