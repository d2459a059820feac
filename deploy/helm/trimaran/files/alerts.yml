# Alert rules for Trimaran. See docs/operate/monitoring.md.
#
# The rules assume one job per cluster, with a name that contains "trimaran" or "etcd". The threshold is always the last
# term of an expression.
groups:
  - name: trimaran-availability
    rules:
      - alert: TrimaranMemberDown
        expr: up{job=~".*(trimaran|etcd).*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          action: Run `trimaran status` to check the remaining fault tolerance. Start the member, or replace it if it is permanently lost.
          guide: docs/recover/failed-node.md
      - alert: TrimaranMajorityDown
        expr: avg by (job) (up{job=~".*(trimaran|etcd).*"}) <= 0.5
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "At least half of the members of {{ $labels.job }} are not responding."
          action: Start the members that are down. Only recover from a surviving member or a backup if their disks are lost.
          guide: docs/recover/troubleshooting.md
      - alert: TrimaranNoLeader
        expr: etcd_server_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader, so it cannot serve writes."
          action: Run `trimaran status`. Start the members that are down, and check that all members can reach each other's peer ports.
          guide: docs/recover/troubleshooting.md
      - alert: TrimaranFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} has changed more than four times in 15 minutes."
          action: Run `trimaran doctor`. Look for restarts, slow disks, or an election timeout that is too short for the network latency.
          guide: docs/deploy/zones.md
      - alert: TrimaranFollowerLagging
        expr: trimaran_followers_lagging > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A follower of {{ $labels.instance }} takes more than 5 s to replicate a write."
          action: Identify the follower from the BEHIND column of `trimaran status`, and check its disk and network.
          guide: docs/deploy/zones.md
      - alert: TrimaranPeerUnresolved
        expr: trimaran_peer_unresolved == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot resolve the host name of member {{ $labels.To }}."
          action: Fix the DNS record or the resolver. `trimaran member list` shows the host names.
          guide: docs/recover/troubleshooting.md

  - name: trimaran-storage
    rules:
      - alert: TrimaranDiskFull
        expr: trimaran_disk_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk on {{ $labels.instance }} is full, so the member cannot store new data."
          action: Delete other files or enlarge the file system; the member resumes automatically. Do not delete files in the data directory.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranDiskAlmostFull
        expr: trimaran_disk_free_bytes / trimaran_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk on {{ $labels.instance }} is free."
          action: Delete other files, enlarge the file system, or delete keys and compact.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranWritesRefused
        expr: max by (job) (trimaran_alarms) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has an active alarm and is rejecting writes that need more space."
          action: >-
            Run `trimaran status`. If disks are full, free up space. If the quota was reached, delete keys and compact, then run
            `trimaran ctl alarm disarm`.
          guide: docs/recover/troubleshooting.md
      - alert: TrimaranKeyspaceFull
        expr: sum by (job, keyspace) (trimaran_keyspace_alarms{keyspace!="default"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Keyspace {{ $labels.keyspace }} in {{ $labels.job }} is rejecting writes that need more space."
          action: Run `trimaran doctor`. Delete data, raise the quota with `trimaran keyspace set --quota`, or add memory.
          guide: docs/reference/limits.md
      - alert: TrimaranKeyspaceAlmostFull
        expr: trimaran_keyspace_bytes{keyspace!="default"} / (trimaran_keyspace_quota_bytes > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The shards of {{ $labels.keyspace }} led by {{ $labels.instance }} are using {{ $value | humanizePercentage }} of their quota."
          action: Delete data, or raise the quota with `trimaran keyspace set --quota` if memory allows.
          guide: docs/reference/limits.md
      - alert: TrimaranQuotaAlmostReached
        expr: etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its storage quota."
          action: Compact if `trimaran_history_bytes` is large. Otherwise delete keys, or raise --quota-backend-bytes if memory allows.
          guide: docs/reference/limits.md
      - alert: TrimaranDiskHangs
        expr: trimaran_disk_wait_seconds > 3
        labels: {severity: critical}
        annotations:
          summary: "A log write on {{ $labels.instance }} has been pending for {{ $value | humanizeDuration }}."
          action: Check the device and the kernel log. Replace the member if the disk does not recover.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[10m])) > 0.128
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 log write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          action: Move other workloads off the disk, or move the member to a faster disk.
          guide: docs/deploy/zones.md
      - alert: TrimaranHealing
        expr: trimaran_healing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lost data on its disk, and cannot vote until it is repaired from its peers."
          action: Keep all other members running until the repair finishes, then check the member's disk.
          guide: docs/recover/damaged-disk.md
      - alert: TrimaranDiverged
        expr: trimaran_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stopped serving because it has writes that the other members have lost."
          action: Keep the member's data directory, which may contain the only copy of those writes, and follow the guide.
          guide: docs/recover/damaged-disk.md
      - alert: TrimaranNoRecentBackup
        # The metric resets to 0 on restart, so earlier samples are included.
        expr: time() - max by (job) (max_over_time(trimaran_last_backup_seconds[1d])) > 86400
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.job }} has completed in more than a day."
          action: Check the backup job's log (`journalctl -u trimaran-backup`), or schedule backups if you have not done so.
          guide: docs/operate/backup.md

  - name: trimaran-requests
    rules:
      - alert: TrimaranRequestsFail
        expr: >-
          sum by (job, instance) (rate(grpc_server_handled_total{job=~".*(trimaran|etcd).*", grpc_type="unary",
          grpc_code=~"DataLoss|DeadlineExceeded|Internal|ResourceExhausted|Unavailable|Unknown"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{grpc_type="unary"}[5m])) > 0.02
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} are failing."
          action: Run `trimaran status`. For the reasons, see `trimaran_requests_refused_total` and `trimaran_client_budget_refused_total`.
          guide: docs/recover/troubleshooting.md
      - alert: TrimaranRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(grpc_server_handling_seconds_bucket{
          job=~".*(trimaran|etcd).*", grpc_service="etcdserverpb.KV"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 read and write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          action: Search the member's log for "slow request". These lines include a breakdown of the latency.
          guide: docs/deploy/zones.md
      - alert: TrimaranConnectionsAlmostExhausted
        expr: >-
          trimaran_client_connections / trimaran_client_connections_max > 0.8
          or sum without (budget, callers) (trimaran_client_budget_used{budget=~"connections|streams|watches|leases",callers="users"})
          / sum without (budget, callers) (trimaran_client_budget_max{budget="connections",callers="users"}) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its client connection limit."
          action: Look for a client that leaks connections or watches, or raise the open file limit or the memory limit.
          guide: docs/reference/limits.md
      - alert: TrimaranMemoryAlmostExhausted
        expr: process_resident_memory_bytes / (trimaran_memory_limit_bytes > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its memory limit."
          action: Add more memory, or delete keys and compact.
          guide: docs/reference/limits.md

  - name: trimaran-security
    rules:
      - alert: TrimaranCertificateExpires
        expr: (trimaran_certificate_expiry_seconds - time()) / 86400 < 14
        labels: {severity: warning}
        annotations:
          summary: "The certificate that {{ $labels.instance }} presents to {{ $labels.shown_to }} expires within 14 days."
          action: Replace the certificate and key files. The member reloads them without a restart.
          guide: docs/deploy/tls.md
      - alert: TrimaranAuthorityExpires
        expr: (trimaran_authority_expiry_seconds - time()) / 86400 < 14
        labels: {severity: warning}
        annotations:
          summary: "A CA that {{ $labels.instance }} trusts for {{ $labels.port }} expires within 14 days."
          action: Replace the CA and all certificates signed by it, or remove it from the trusted CA file.
          guide: docs/deploy/tls.md
      - alert: TrimaranCertificateUnusable
        expr: trimaran_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} failed to reload the {{ $labels.file }} file for {{ $labels.port }}."
          action: Check the member's log for the cause, and fix the file before restarting the member.
          guide: docs/deploy/tls.md
      - alert: TrimaranPeerCertificateRefused
        expr: trimaran_peer_certificate_refused == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects its own peer certificate, so new connections between members may fail."
          action: Check the member's log for the cause. Do not restart any members until the files are fixed.
          guide: docs/recover/troubleshooting.md
      - alert: TrimaranAuditLinesLost
        expr: increase(trimaran_audit_lines_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped audit log entries."
          action: Check the disk that stores the audit log, and look for a client whose requests are being rejected at a high rate.
          guide: docs/deploy/users.md
