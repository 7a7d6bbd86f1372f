# Alert rules for a Meridian cluster. Every Region's operations port is a target of the job `meridian`:
#
#   scrape_configs:
#     - job_name: meridian
#       static_configs:
#         - targets: ["us-east-1.kms.example:8730", "eu-west-1.kms.example:8730", "ap-southeast-1.kms.example:8730"]
#
# Targets may have further labels. If one is `region`, Prometheus renames a metric's own to `exported_region`, and
# `label_replace` takes that back. If one Prometheus has several clusters, give each target the label `kms_cluster`.
#
# `promtool test rules *.test.yml` tests when each alert fires.
groups:
  - name: meridian-cluster
    rules:
      - alert: MeridianRegionDown
        expr: up{job="meridian"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The Region's node is down or cannot be reached. The other Regions still work; `meridian status` shows how many more can fail."
          runbook: "docs/failover.md"
      - alert: MeridianRegionMissing
        # Service discovery drops the target of a Region without a pod, so `up` cannot be 0. No Region reaches it then,
        # and there are fewer targets than members.
        expr: |
          max by (kms_cluster, region) (label_replace(meridian_peer_reachable{job="meridian"}, "region", "$1", "exported_region", "(.+)")) == 0
            and on (kms_cluster) count by (kms_cluster) (up{job="meridian"})
              <= max by (kms_cluster) (count by (kms_cluster, instance) (meridian_peer_reachable{job="meridian"}))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Region {{ $labels.region }} has no target, and no other Region reaches it"
          description: "In Kubernetes, the Region has no running pod. The other Regions still work; `meridian status` shows how many more can fail."
          runbook: "docs/health.md#a-region-has-no-target"
      - alert: MeridianNoTargets
        expr: absent(up{job="meridian"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no target of any Region"
          description: "No Region has a running pod, or Prometheus does not discover them. No other alert can fire."
          runbook: "docs/health.md#a-region-has-no-target"
      - alert: MeridianRegionUnhealthy
        expr: meridian_finding{job="meridian"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not healthy: {{ $labels.finding }}"
          description: "`meridian status` names the cause and the next step."
          runbook: "docs/health.md#{{ $labels.finding }}"
      - alert: MeridianNoLeader
        expr: max by (kms_cluster) (meridian_raft_is_leader{job="meridian"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the control log has no leader"
          description: "Cryptography still works in every Region. Replication, rotation, promotion and other shared changes need a majority of Regions."
          runbook: "docs/majority.md"
      - alert: MeridianPeerUnreachable
        expr: label_replace(meridian_peer_reachable{job="meridian"}, "region", "$1", "exported_region", "(.+)") == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach Region {{ $labels.region }}"
          description: "If the Region itself answers, check the network between the two."
          runbook: "docs/health.md#two-regions-do-not-reach-each-other"
      - alert: MeridianPrimaryRegionUnreachable
        # A Region that reaches no other one would report all of them, and itself as reachable.
        expr: min by (kms_cluster, region) (label_replace(meridian_keys_with_unreachable_primary{job="meridian"}, "region", "$1", "exported_region", "(.+)") and on (kms_cluster, instance) (sum by (kms_cluster, instance) (meridian_peer_reachable{job="meridian"}) > 0)) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys have their primary Region in {{ $labels.region }}, which is unreachable"
          description: "Their replicas work, but the keys cannot be rotated, replicated or deleted. `meridian promote --from {{ $labels.region }}` moves them."
          runbook: "docs/failover.md"
      - alert: MeridianClocksDiffer
        expr: abs(label_replace(meridian_peer_clock_ahead_seconds{job="meridian"}, "region", "$1", "exported_region", "(.+)")) > 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the clocks of {{ $labels.instance }} and {{ $labels.region }} differ by {{ $value }} s"
          description: "Check the time synchronisation of both. If they differ by more than five minutes, one of them refuses correctly signed requests."
          runbook: "docs/health.md#clock"
      - alert: MeridianRegionBehind
        expr: max by (kms_cluster) (meridian_raft_committed_index{job="meridian"}) - on (kms_cluster) group_right meridian_raft_applied_index{job="meridian"} > 100
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} changes behind"
          description: "It cannot be promoted until it has caught up, and answers KeyUnavailableException for material that it lacks."
          runbook: "docs/health.md#a-region-is-behind"
      - alert: MeridianUpgradeNotFinished
        expr: meridian_format_level{job="meridian"} < meridian_readable_format_level{job="meridian"}
        for: 7d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had a new version for a week, and the upgrade is not finished"
          description: "Format level {{ $value }} is in force, so the cluster cannot use what the new version adds. `meridian upgrade status` shows what is missing, and `meridian upgrade finish` switches it on."
          runbook: "docs/upgrades.md#3-finish"
      - alert: MeridianStoreFailed
        expr: meridian_store_failed{job="meridian"} == 1
        labels: {severity: critical}
        annotations:
          summary: "the store of {{ $labels.instance }} has failed"
          description: "Its disk is full or failing, or its data cannot be read; ReportFault in the audit log has the cause. Repair the disk and restart the node. The other Regions still work."
          runbook: "docs/health.md#a-store-has-failed"
  - name: meridian-keys
    rules:
      - alert: MeridianReplicationSlow
        expr: max by (kms_cluster, region) (label_replace(meridian_replication_lag_milliseconds{job="meridian"}, "region", "$1", "exported_region", "(.+)")) > 60000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "keys have waited for Region {{ $labels.region }} for more than a minute"
          description: "It is down, or has not installed new material. meridian_key_replication_lag_milliseconds has the keys, and `meridian keys describe KEY` shows what each waits for."
          runbook: "docs/health.md#a-region-is-behind"
      - alert: MeridianKeysBehind
        expr: meridian_keys_behind{job="meridian"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks the newest material of {{ $value }} multi-Region keys"
          description: "The Region cannot encrypt with these keys, so cryptography with them depends on the other Regions. The node's log has the cause; `meridian keys describe KEY` shows which Regions have the material."
          runbook: "docs/health.md#missing-material"
      - alert: MeridianRotationHeldUp
        expr: max by (kms_cluster) (meridian_rotation_oldest_stage_seconds{job="meridian"}) > 3600
        labels: {severity: warning}
        annotations:
          summary: "a rotation has been in progress for more than an hour"
          description: "A Region that holds the key is down. Wait for it, or exclude it with `meridian rotation activate KEY --without REGION`."
          runbook: "docs/health.md#a-rotation-waits"
      - alert: MeridianImportedMaterialExpires
        expr: meridian_imported_material_expires_seconds{job="meridian"} < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "imported material in {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "The key then changes to PendingImport. Import the same material again with a later expiry."
          runbook: "docs/health.md#imported-material-expires"
      - alert: MeridianKeyDeletionScheduled
        expr: meridian_keys_pending_deletion{job="meridian"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys in {{ $labels.instance }} are scheduled for deletion"
          description: "Once its deletion is due, a key and all data that it encrypts are lost. `meridian status` shows the scheduled deletions."
          runbook: "docs/theft.md#cancel-a-deletion"
      - alert: MeridianKeyUnlocked
        # A restart sets the gauge to 0, and must not end the alert.
        expr: time() - (max_over_time(meridian_key_unlocked_timestamp_seconds{job="meridian"}[1h]) > 0) < 3600
        labels: {severity: critical}
        annotations:
          summary: "an operator has unlocked a key in {{ $labels.instance }}"
          description: "`meridian keys unlock` has replaced the key's policy by its account's default policy. The audit log names the operator and the key."
          runbook: "docs/access.md#unlock-a-key"
      - alert: MeridianResidencyRefused
        expr: meridian_residency_refused_keys{job="meridian"} > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value }} keys that a residency rule forbids there"
          description: "`meridian residency check` lists the keys and the rules."
          runbook: "docs/replicas.md#keys-that-violate-a-rule"
  - name: meridian-audit
    rules:
      - alert: MeridianAuditRefusesRequests
        expr: meridian_audit_writing{job="meridian"} == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests because they cannot be recorded"
          description: "The disk of the audit log is full or has failed. Operators' commands still work, in reserved space. Free space in the data directory's audit/."
          runbook: "docs/health.md#audit-log"
      - alert: MeridianVolumeFillsUp
        expr: meridian_volume_full_in_seconds{job="meridian"} >= 4 * 3600 < 7 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.volume }} volume of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}"
          description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
          runbook: "docs/health.md#a-volume-is-filling-up"
      - alert: MeridianVolumeFullSoon
        expr: meridian_volume_full_in_seconds{job="meridian"} >= 0 < 4 * 3600
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the {{ $labels.volume }} volume of {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}"
          description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
          runbook: "docs/health.md#a-volume-is-filling-up"
      - alert: MeridianVolumeNearlyFull
        expr: |
          meridian_volume_free_bytes{job="meridian"} < 10 * 2^30
            < 0.1 * meridian_volume_size_bytes{job="meridian"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.volume }} volume of {{ $labels.instance }} has only {{ $value | humanize1024 }}B left"
          description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
          runbook: "docs/health.md#a-volume-is-filling-up"
      - alert: MeridianAuditGap
        expr: meridian_audit_unrecorded_requests{job="meridian"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has answered {{ $value }} requests without a record"
          description: "This is allowed by danger_go_on in its configuration. A signed gap record will have their number."
          runbook: "docs/health.md#requests-were-not-recorded"
      - alert: MeridianAuditQueueLong
        expr: meridian_audit_queue{job="meridian"} > 2000
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} audit records are waiting in {{ $labels.instance }}"
          description: "The disk is too slow for the number of requests. With more than 4,096 waiting records, requests are refused."
          runbook: "docs/health.md#requests-are-slow"
      - alert: MeridianAuditMirrorBehind
        expr: meridian_audit_mirror_lag_seconds{job="meridian"} > 30
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the audit mirror has fallen behind {{ $labels.instance }}"
          description: "A lost disk would take the records that it lacks. The log of `meridian audit mirror` has the cause."
          runbook: "docs/audit.md#the-mirror"
      - alert: MeridianAuditFileTaken
        expr: increase(meridian_audit_files_taken{job="meridian"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "another program has deleted, renamed or truncated the audit file of {{ $labels.instance }}"
          description: "The Region continues in a new file. `meridian audit verify` shows whether records are missing."
          runbook: "docs/health.md#an-audit-file-is-missing-or-damaged"
      - alert: MeridianAuditRetentionFailing
        expr: meridian_audit_retention_failing{job="meridian"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot archive or delete old audit records"
          description: "The audit log keeps growing. The node's log has the cause, such as an archive that is full or not mounted."
          runbook: "docs/health.md#audit-retention"
      - alert: MeridianAuditDayDamaged
        expr: meridian_audit_damaged_day{job="meridian"} == 1
        labels: {severity: warning}
        annotations:
          summary: "the audit log of {{ $labels.day }} in {{ $labels.instance }} is damaged"
          description: "Events and key metrics lack what cannot be read. `meridian audit verify` shows what is missing. Put a copy of the file back and restart the node."
          runbook: "docs/health.md#an-audit-file-is-missing-or-damaged"
  - name: meridian-requests
    rules:
      - alert: MeridianServerErrors
        expr: |
          sum by (kms_cluster, instance) (rate(meridian_requests_total{job="meridian", outcome=~"KMSInternalException|DependencyTimeoutException|KeyUnavailableException|ServiceUnavailableException"}[5m]))
            / sum by (kms_cluster, instance) (rate(meridian_requests_total{job="meridian"}[5m])) > 0.01
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail with server errors"
          description: "The node's log has the causes."
          runbook: "docs/health.md#requests-fail"
      - alert: MeridianCallerThrottled
        expr: |
          sum by (kms_cluster, instance, principal, cause) (rate(meridian_throttled_requests_total{job="meridian"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} throttles {{ $labels.principal }} ({{ $labels.cause }})"
          description: "The caller sends more than fair queuing or its account's rate quota allows."
          runbook: "docs/health.md#a-caller-is-throttled"
      - alert: MeridianSlow
        expr: |
          histogram_quantile(0.99, sum by (kms_cluster, instance, le) (rate(meridian_request_seconds_bucket{job="meridian", operation=~"Encrypt|Decrypt|GenerateDataKey"}[5m]))) > 0.25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the p99 latency of data requests to {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Cryptography itself takes microseconds. Check the disk of the audit log and the load."
          runbook: "docs/health.md#requests-are-slow"
      - alert: MeridianXksSlow
        expr: |
          1 - sum by (kms_cluster, instance) (rate(meridian_xks_request_seconds_bucket{job="meridian", le="0.25"}[5m]))
            / sum by (kms_cluster, instance) (rate(meridian_xks_request_seconds_count{job="meridian"}[5m])) > 0.001
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of AWS KMS to {{ $labels.instance }} take over 250 ms"
          description: "AWS KMS has failed these requests. Check the disk of the audit log and the load."
          runbook: "docs/health.md#requests-are-slow"
      - alert: MeridianXksRefused
        # By operation, so that AWS's health checks hide nothing. Unsigned requests of scanners are `Unknown`.
        expr: |
          sum by (kms_cluster, instance, operation) (rate(meridian_xks_requests_total{job="meridian", operation!="Unknown", outcome!="Success"}[5m]))
            / sum by (kms_cluster, instance, operation) (rate(meridian_xks_requests_total{job="meridian"}[5m])) > 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanizePercentage }} of the {{ $labels.operation }} calls of AWS KMS"
          description: "Services of AWS that use these keys fail. `meridian audit search --outcome failure` shows the causes."
          runbook: "docs/health.md#requests-fail"
      - alert: MeridianManyDenials
        expr: |
          sum by (kms_cluster, instance) (rate(meridian_requests_total{job="meridian", outcome="AccessDeniedException"}[5m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} denies {{ $value | humanize }} requests a second"
          description: "`meridian audit search --outcome denied` shows the callers and actions; `meridian explain-access` shows the reason."
          runbook: "docs/access.md#why-is-this-denied"
  - name: meridian-principals
    rules:
      - alert: MeridianIdentityLeaseOver
        expr: meridian_identity_lease_holds{job="meridian"} == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses the access keys of the directory"
          description: "It has not reached a majority of Regions for longer than its lease. Principals of the principals file still have access."
          runbook: "docs/majority.md#a-long-outage-of-the-other-regions"
  - name: meridian-backups
    rules:
      - alert: MeridianBackupFolderFailed
        expr: meridian_backup_folder_failed{job="meridian"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write its backup folder and refuses new key material"
          description: "Its other changes are on one disk only. `meridian status` names the cause. The node catches up automatically."
          runbook: "docs/health.md#folder-failed"
      - alert: MeridianBackupFolderBehind
        expr: meridian_backup_folder_behind{job="meridian"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not completed a full backup in its backup folder"
          description: "The folder may lack changes. `meridian status` names the cause; the volume needs room for three full backups."
          runbook: "docs/health.md#full-backup-failed"
      - alert: MeridianBackupFolderNotRestored
        expr: meridian_backup_folder_unrestored_generations{job="meridian"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the backup folder of {{ $labels.instance }} has changes that its store lacks"
          description: "The Region has lost its disk or runs on a rolled-back store. Run `meridian restore` with the folder."
          runbook: "docs/health.md#incomplete"
      - alert: MeridianBackupOld
        expr: meridian_backup_age_seconds{job="meridian"} > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "The Region has written neither a backup file nor a full backup to its folder since then. Check the folder, and the timer meridian-backup@REGION."
          runbook: "docs/backups.md#back-up-every-day"
      - alert: MeridianDailyBackupStopped
        expr: meridian_backup_series_age_seconds{job="meridian"} > 2 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the last daily backup file of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          description: "If the Region loses its disk together with its backup folder, later keys are lost. Check the timer meridian-backup@REGION."
          runbook: "docs/backups.md#back-up-every-day"
      - alert: MeridianNoBackup
        expr: meridian_single_region_keys{job="meridian"} > 0 and meridian_backup_age_seconds{job="meridian"} < 0 and meridian_keys_without_backup{job="meridian"} > 0
        for: 2d
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys exist in {{ $labels.instance }} only, and in no backup"
          description: "They are lost with the Region's disk. `meridian backup --help` shows how to make a backup."
          runbook: "docs/backups.md#keep-a-backup-folder"
  - name: meridian-certificates
    rules:
      - alert: MeridianReloadFailed
        expr: meridian_reload_failed{job="meridian"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use a file of its configuration"
          description: "The node serves with the file's former contents, but may not start again. `meridian status` names the file."
          runbook: "docs/health.md#a-reload-has-failed"
      - alert: MeridianCertificateExpires
        # A short-lived certificate is renewed when a third of its time is left.
        expr: |
          meridian_certificate_expires_seconds{job="meridian"} < 30 * 86400
            unless meridian_certificate_expires_seconds{job="meridian"} > meridian_certificate_lifetime_seconds{job="meridian"} / 4
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Without a valid certificate, applications (api), or operators and other Regions (cluster), cannot connect to the Region. Regions ignore the validity of their CA, but clients such as the AWS CLI do not. Replace the certificate and reload the node."
          runbook: "docs/certificates.md#renew-certificates"
  - name: meridian-agents
    rules:
      - alert: MeridianAgentCannotFailOver
        # Agents run beside applications, so they belong to any job but `meridian`.
        expr: meridian_agent_uses_without_failover > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} uses of keys behind the agent {{ $labels.instance }} cannot fail over"
          description: "They stop with their Region. `meridian agent status` on that machine names each caller and key, the cause and the repair."
          runbook: "docs/agent.md#know-beforehand-whether-it-can-fail-over"
