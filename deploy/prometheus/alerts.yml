# Alert rules for Trimaran. See docs/guides/alerts.md.
#
# One job is one cluster, and its name contains "trimaran" or "etcd". Each expression ends in its threshold.
groups:
  - name: trimaran-availability
    rules:
      - alert: TrimaranMemberDown
        expr: up{job=~".*(trimaran|etcd).*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          action: Run `trimaran status` to see how many more members can fail. Start the member, or replace it if it is lost.
          guide: docs/guides/replacing.md
      - alert: TrimaranMajorityDown
        expr: avg by (job) (up{job=~".*(trimaran|etcd).*"}) <= 0.5
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "At least half of the members of {{ $labels.job }} do not answer."
          action: Start the members that are down. Recover from a survivor or a backup only if their disks are lost.
          guide: docs/guides/troubleshooting.md
      - alert: TrimaranNoLeader
        expr: etcd_server_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader, so it cannot serve writes."
          action: Run `trimaran status`. Start the members that are down, and check that all reach each other's peer port.
          guide: docs/guides/troubleshooting.md
      - alert: TrimaranFrequentElections
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total[15m])) > 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} has changed more than four times in 15 minutes."
          action: Run `trimaran doctor`. Look for restarts, slow disks, and an election timeout that is too short for the links.
          guide: docs/guides/far-and-slow.md
      - alert: TrimaranFollowerLagging
        expr: trimaran_followers_lagging > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A follower of {{ $labels.instance }} needs more than 5 s to store a write."
          action: Find it in the column BEHIND of `trimaran status`, and check its disk and its link.
          guide: docs/guides/far-and-slow.md
      - alert: TrimaranPeerUnresolved
        expr: trimaran_peer_unresolved == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot look up the name of the member {{ $labels.To }}."
          action: Repair the DNS record or the resolver. `trimaran member list` shows the names.
          guide: docs/guides/troubleshooting.md

  - name: trimaran-storage
    rules:
      - alert: TrimaranDiskFull
        expr: trimaran_disk_full == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so the member stores nothing new."
          action: Delete other files or enlarge the file system; the member then continues. Delete nothing in the data directory.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranDiskAlmostFull
        expr: trimaran_disk_free_bytes / trimaran_disk_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the disk of {{ $labels.instance }} is free."
          action: Delete other files, enlarge the file system, or delete keys and compact.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranWritesRefused
        expr: max by (job) (trimaran_alarms) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has an alarm and refuses writes that need space."
          action: >-
            Run `trimaran status`. If disks are full, free space. If the quota is reached, delete keys and compact, then run
            `trimaran ctl alarm disarm`.
          guide: docs/guides/troubleshooting.md
      - alert: TrimaranKeyspaceFull
        expr: sum by (job, keyspace) (trimaran_keyspace_alarms{keyspace!="default"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The keyspace {{ $labels.keyspace }} of {{ $labels.job }} refuses writes that need space."
          action: Run `trimaran doctor`. Delete data, raise the quota with `trimaran keyspace set --quota`, or add memory.
          guide: docs/reference/bounds.md
      - alert: TrimaranKeyspaceAlmostFull
        expr: trimaran_keyspace_bytes{keyspace!="default"} / (trimaran_keyspace_quota_bytes > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The shards of {{ $labels.keyspace }} that {{ $labels.instance }} leads take {{ $value | humanizePercentage }} of their quota."
          action: Delete data, or raise the quota with `trimaran keyspace set --quota` if memory allows.
          guide: docs/reference/bounds.md
      - alert: TrimaranQuotaAlmostReached
        expr: etcd_mvcc_db_total_size_in_bytes / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The data of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of the quota."
          action: Compact if `trimaran_history_bytes` is large. Otherwise delete keys, or raise --quota-backend-bytes if memory allows.
          guide: docs/reference/bounds.md
      - alert: TrimaranDiskHangs
        expr: trimaran_disk_wait_seconds > 3
        labels: {severity: critical}
        annotations:
          summary: "A log write of {{ $labels.instance }} has not finished after {{ $value | humanizeDuration }}."
          action: Check the device and the kernel's log. Replace the member if the disk does not recover.
          guide: docs/reference/disk-failures.md
      - alert: TrimaranDiskSlow
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket[10m])) > 0.128
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in 100 log writes of {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}."
          action: Move other programs off the disk, or move the member to a faster one.
          guide: docs/guides/far-and-slow.md
      - alert: TrimaranHealing
        expr: trimaran_healing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is repairing data that its disk lost, and does not vote."
          action: Keep all other members running until it has finished. Then check its disk.
          guide: docs/guides/damage.md
      - alert: TrimaranDiverged
        expr: trimaran_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stopped serving, because it holds writes that the others have lost."
          action: Keep its data directory, which may be the only copy of those writes, and follow the guide.
          guide: docs/guides/damage.md
      - alert: TrimaranNoRecentBackup
        # The metric is 0 after a restart, so earlier samples count too.
        expr: time() - max by (job) (max_over_time(trimaran_last_backup_seconds[1d])) > 86400
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "No complete backup of {{ $labels.job }} was stored for a day."
          action: Read the log of the backup job (`journalctl -u trimaran-backup`), or set one up.
          guide: docs/guides/backup.md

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
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail."
          action: Run `trimaran status`. `trimaran_requests_refused_total` and `trimaran_client_budget_refused_total` give the reasons.
          guide: docs/guides/troubleshooting.md
      - alert: TrimaranRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(grpc_server_handling_seconds_bucket{
          job=~".*(trimaran|etcd).*", grpc_service="etcdserverpb.KV"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One in 100 reads and writes at {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}."
          action: Search its log for "a request was slow". Each such line says where the time went.
          guide: docs/guides/far-and-slow.md
      - alert: TrimaranConnectionsAlmostExhausted
        expr: trimaran_client_connections / trimaran_client_connections_max > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the client connections that it accepts."
          action: Look for a client that leaks connections, or raise the limit of open files.
          guide: docs/reference/bounds.md
      - alert: TrimaranMemoryAlmostExhausted
        expr: process_resident_memory_bytes / (trimaran_memory_limit_bytes > 0) > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of the memory that it may use."
          action: Give it more memory, or delete keys and compact.
          guide: docs/reference/bounds.md

  - name: trimaran-security
    rules:
      - alert: TrimaranCertificateExpires
        expr: (trimaran_certificate_expiry_seconds - time()) / 86400 < 14
        labels: {severity: warning}
        annotations:
          summary: "The certificate that {{ $labels.instance }} shows to {{ $labels.shown_to }} expires within 14 days."
          action: Replace the files. The member loads them without a restart.
          guide: docs/guides/tls.md
      - alert: TrimaranAuthorityExpires
        expr: (trimaran_authority_expiry_seconds - time()) / 86400 < 14
        labels: {severity: warning}
        annotations:
          summary: "A CA that {{ $labels.instance }} trusts for {{ $labels.port }} expires within 14 days."
          action: Replace the CA and all that it has signed, or remove it from the trusted file.
          guide: docs/guides/tls.md
      - alert: TrimaranCertificateUnusable
        expr: trimaran_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load the changed {{ $labels.file }} file for {{ $labels.port }}."
          action: Its log gives the reason. Repair the file before the member is restarted.
          guide: docs/guides/tls.md
      - alert: TrimaranPeerCertificateRefused
        expr: trimaran_peer_certificate_refused == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not accept its own peer certificate, so new connections between members may fail."
          action: Its log gives the reason. Restart no member until the files are repaired.
          guide: docs/guides/tls.md
      - alert: TrimaranAuditLinesLost
        expr: increase(trimaran_audit_lines_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The audit log of {{ $labels.instance }} has gaps."
          action: Check the disk of the audit log, and look for a client whose requests are refused at a high rate.
          guide: docs/guides/users.md
