# Tests when the alerts fire: `promtool test rules meridian.rules.test.yml`.
rule_files: [meridian.rules.yml]
evaluation_interval: 30s
tests:
  - name: a healthy cluster is silent
    interval: 30s
    input_series:
      - {series: 'up{job="meridian", instance="us"}', values: "1x40"}
      - {series: 'meridian_raft_is_leader{job="meridian", instance="us"}', values: "1x40"}
      - {series: 'meridian_raft_is_leader{job="meridian", instance="eu"}', values: "0x40"}
      - {series: 'meridian_raft_committed_index{job="meridian", instance="us"}', values: "0+10x40"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="us"}', values: "0+10x40"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="eu"}', values: "0+10x40"}
      - {series: 'meridian_audit_writing{job="meridian", instance="us"}', values: "1x40"}
      - {series: 'meridian_imported_material_expires_seconds{job="meridian", instance="us"}', values: "8640000x40"}
      - {series: 'meridian_requests_total{job="meridian", instance="us", operation="Encrypt", outcome="Success"}', values: "0+3000x40"}
    alert_rule_test:
      - {eval_time: 15m, alertname: MeridianRegionDown}
      - {eval_time: 15m, alertname: MeridianNoTargets}
      - {eval_time: 15m, alertname: MeridianNoLeader}
      - {eval_time: 15m, alertname: MeridianRegionBehind}
      - {eval_time: 15m, alertname: MeridianAuditRefusesRequests}
      - {eval_time: 15m, alertname: MeridianImportedMaterialExpires}
      - {eval_time: 15m, alertname: MeridianServerErrors}
  - name: a caller is throttled all the time, and another one briefly
    interval: 30s
    input_series:
      - {series: 'meridian_throttled_requests_total{job="meridian", instance="us", account="444455556666", principal="job", cause="workers"}', values: "0+300x40"}
      - {series: 'meridian_throttled_requests_total{job="meridian", instance="us", account="777788889999", principal="shop", cause="quota"}', values: "0x20 5000x20"}
    alert_rule_test:
      - eval_time: 14m
        alertname: MeridianCallerThrottled
        exp_alerts:
          - exp_labels: {severity: warning, instance: us, principal: job, cause: workers}
            exp_annotations:
              summary: "us throttles job (workers)"
              description: "The caller sends more than fair queuing or its account's rate quota allows."
              runbook: "docs/health.md#a-caller-is-throttled"
  - name: a backup folder that fails, and one that waits for a restore
    interval: 30s
    input_series:
      - {series: 'meridian_backup_folder_failed{job="meridian", instance="us"}', values: "0x3 1x50"}
      - {series: 'meridian_backup_folder_failed{job="meridian", instance="eu"}', values: "0x3 1 0x49"}
      - {series: 'meridian_backup_folder_behind{job="meridian", instance="us"}', values: "0x3 1x50"}
      - {series: 'meridian_backup_folder_behind{job="meridian", instance="eu"}', values: "0x3 1 0x49"}
      - {series: 'meridian_backup_folder_unrestored_generations{job="meridian", instance="us"}', values: "0x3 1x50"}
      - {series: 'meridian_backup_folder_unrestored_generations{job="meridian", instance="eu"}', values: "0x3 1 0x49"}
    alert_rule_test:
      - eval_time: 5m
        alertname: MeridianBackupFolderFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: us}
            exp_annotations:
              summary: "us cannot write its backup folder and refuses new key material"
              description: "Its other changes are on one disk only. `meridian status` names the cause. The node catches up automatically."
              runbook: "docs/health.md#folder-failed"
      - eval_time: 20m
        alertname: MeridianBackupFolderBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "us has not completed a full backup in its backup folder"
              description: "The folder may lack changes. `meridian status` names the cause; the volume needs room for three full backups."
              runbook: "docs/health.md#full-backup-failed"
      - eval_time: 20m
        alertname: MeridianBackupFolderNotRestored
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "the backup folder of us has changes that its store lacks"
              description: "The Region has lost its disk or runs on a rolled-back store. Run `meridian restore` with the folder."
              runbook: "docs/health.md#incomplete"
  - name: a Region whose clock is ahead
    interval: 30s
    input_series:
      - {series: 'meridian_peer_clock_ahead_seconds{job="meridian", instance="us", region="eu-west-1"}', values: "0.2x3 -90x20"}
      - {series: 'meridian_peer_clock_ahead_seconds{job="meridian", instance="us", region="ap-southeast-1"}', values: "0.3x23"}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeridianClocksDiffer}
      - eval_time: 5m
        alertname: MeridianClocksDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us, region: eu-west-1}
            exp_annotations:
              summary: "the clocks of us and eu-west-1 differ by 90 s"
              description: "Check the time synchronisation of both. If they differ by more than five minutes, one of them refuses correctly signed requests."
              runbook: "docs/health.md#clock"
  - name: a dead Region and a cluster without a leader
    interval: 30s
    input_series:
      - {series: 'up{job="meridian", instance="us"}', values: "1x3 0x20"}
      - {series: 'meridian_raft_is_leader{job="meridian", instance="eu"}', values: "0x20"}
      - {series: 'meridian_peer_reachable{job="meridian", instance="eu", region="us-east-1"}', values: "1x3 0x20"}
    alert_rule_test:
      - eval_time: 5m
        alertname: MeridianRegionDown
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: us}
            exp_annotations:
              summary: "us does not answer"
              description: "The Region's node is down or cannot be reached. The other Regions still work; `meridian status` shows how many more can fail."
              runbook: "docs/failover.md"
      - eval_time: 5m
        alertname: MeridianNoLeader
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "the control log has no leader"
              description: "Cryptography still works in every Region. Replication, rotation, promotion and other shared changes need a majority of Regions."
              runbook: "docs/majority.md"
      - eval_time: 6m
        alertname: MeridianPeerUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu, region: us-east-1}
            exp_annotations:
              summary: "eu does not reach Region us-east-1"
              description: "If the Region itself answers, check the network between the two."
              runbook: "docs/health.md#two-regions-do-not-reach-each-other"
  - name: a Region whose target vanishes, beside a cluster whose dead Region keeps its target
    interval: 30s
    input_series:
      - {series: 'up{job="meridian", kms_cluster="pods", instance="us-east-1"}', values: "1x3 stale"}
      - {series: 'up{job="meridian", kms_cluster="pods", instance="eu-west-1"}', values: "1x20"}
      - {series: 'up{job="meridian", kms_cluster="pods", instance="sa-east-1"}', values: "1x20"}
      - {series: 'meridian_peer_reachable{job="meridian", kms_cluster="pods", instance="eu-west-1", region="us-east-1"}', values: "1x3 0x16"}
      - {series: 'meridian_peer_reachable{job="meridian", kms_cluster="pods", instance="eu-west-1", region="sa-east-1"}', values: "1x20"}
      - {series: 'meridian_peer_reachable{job="meridian", kms_cluster="pods", instance="sa-east-1", region="us-east-1"}', values: "1x9 0x10"}
      - {series: 'meridian_peer_reachable{job="meridian", kms_cluster="pods", instance="sa-east-1", region="eu-west-1"}', values: "1x20"}
      - {series: 'up{job="meridian", kms_cluster="machines", instance="us:8731"}', values: "1x3 0x16"}
      - {series: 'up{job="meridian", kms_cluster="machines", instance="eu:8731"}', values: "1x20"}
      - {series: 'meridian_peer_reachable{job="meridian", kms_cluster="machines", instance="eu:8731", region="us-east-1"}', values: "1x3 0x16"}
    alert_rule_test:
      - {eval_time: 4m, alertname: MeridianRegionMissing}
      - eval_time: 6m
        alertname: MeridianRegionMissing
        exp_alerts:
          - exp_labels: {severity: critical, kms_cluster: pods, region: us-east-1}
            exp_annotations:
              summary: "Region us-east-1 has no target, and no other Region reaches it"
              description: "In Kubernetes, the Region has no running pod. The other Regions still work; `meridian status` shows how many more can fail."
              runbook: "docs/health.md#a-region-has-no-target"
  - name: the last target vanishes
    interval: 30s
    input_series:
      - {series: 'up{job="meridian", instance="us"}', values: "1x3 stale"}
    alert_rule_test:
      - {eval_time: 2m, alertname: MeridianNoTargets}
      - eval_time: 3m
        alertname: MeridianNoTargets
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian}
            exp_annotations:
              summary: "Prometheus has no target of any Region"
              description: "No Region has a running pod, or Prometheus does not discover them. No other alert can fire."
              runbook: "docs/health.md#a-region-has-no-target"
  - name: a deletion is scheduled and cancelled
    interval: 30s
    input_series:
      - {series: 'meridian_keys_pending_deletion{job="meridian", instance="us"}', values: "0x3 2x5 0x5"}
      - {series: 'meridian_keys_pending_deletion{job="meridian", instance="eu"}', values: "0x15"}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeridianKeyDeletionScheduled}
      - eval_time: 2m
        alertname: MeridianKeyDeletionScheduled
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "2 keys in us are scheduled for deletion"
              description: "Once its deletion is due, a key and all data that it encrypts are lost. `meridian status` shows the scheduled deletions."
              runbook: "docs/theft.md#cancel-a-deletion"
      - {eval_time: 6m, alertname: MeridianKeyDeletionScheduled}
  - name: a key is unlocked after two minutes, and its node restarts
    interval: 1m
    input_series:
      - {series: 'meridian_key_unlocked_timestamp_seconds{job="meridian", instance="us"}', values: "0 0 120x5 0x56"}
      - {series: 'meridian_key_unlocked_timestamp_seconds{job="meridian", instance="eu"}', values: "0x64"}
    alert_rule_test:
      - {eval_time: 1m, alertname: MeridianKeyUnlocked}
      - eval_time: 2m
        alertname: MeridianKeyUnlocked
        exp_alerts: &unlocked
          - exp_labels: {severity: critical, job: meridian, instance: us}
            exp_annotations:
              summary: "an operator has unlocked a key in us"
              description: "`meridian keys unlock` has replaced the key's policy by its account's default policy. The audit log names the operator and the key."
              runbook: "docs/access.md#unlock-a-key"
      - {eval_time: 61m, alertname: MeridianKeyUnlocked, exp_alerts: *unlocked}
      - {eval_time: 62m, alertname: MeridianKeyUnlocked}
  - name: keys whose primary Region is cut off
    interval: 30s
    input_series:
      - {series: 'meridian_peer_reachable{job="meridian", instance="us", region="eu-west-1"}', values: "0x20"}
      - {series: 'meridian_peer_reachable{job="meridian", instance="eu", region="ap-southeast-1"}', values: "1x20"}
      - {series: 'meridian_keys_with_unreachable_primary{job="meridian", instance="us", region="us-east-1"}', values: "0x20"}
      - {series: 'meridian_keys_with_unreachable_primary{job="meridian", instance="us", region="eu-west-1"}', values: "3x20"}
      - {series: 'meridian_keys_with_unreachable_primary{job="meridian", instance="eu", region="us-east-1"}', values: "7x20"}
      - {series: 'meridian_keys_with_unreachable_primary{job="meridian", instance="eu", region="eu-west-1"}', values: "0x20"}
    alert_rule_test:
      - eval_time: 6m
        alertname: MeridianPrimaryRegionUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, region: us-east-1}
            exp_annotations:
              summary: "7 keys have their primary Region in us-east-1, which is unreachable"
              description: "Their replicas work, but the keys cannot be rotated, replicated or deleted. `meridian promote --from us-east-1` moves them."
              runbook: "docs/failover.md"
  - name: a Region that is left behind
    interval: 30s
    input_series:
      - {series: 'meridian_raft_committed_index{job="meridian", instance="us"}', values: "0+100x20"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="us"}', values: "0+100x20"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="ap"}', values: "0x20"}
      - {series: 'meridian_replication_lag_milliseconds{job="meridian", instance="us", region="ap-southeast-1"}', values: "0+30000x20"}
      - {series: 'meridian_rotation_oldest_stage_seconds{job="meridian", instance="us"}', values: "0+1800x20"}
    alert_rule_test:
      - eval_time: 5m
        alertname: MeridianRegionBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: ap}
            exp_annotations:
              summary: "ap is 1000 changes behind"
              description: "It cannot be promoted until it has caught up, and answers KeyUnavailableException for material that it lacks."
              runbook: "docs/health.md#a-region-is-behind"
      - eval_time: 5m
        alertname: MeridianReplicationSlow
        exp_alerts:
          - exp_labels: {severity: warning, region: ap-southeast-1}
            exp_annotations:
              summary: "keys have waited for Region ap-southeast-1 for more than a minute"
              description: "It is down, or has not installed new material. meridian_key_replication_lag_milliseconds has the keys, and `meridian keys describe KEY` shows what each waits for."
              runbook: "docs/health.md#a-region-is-behind"
      - eval_time: 5m
        alertname: MeridianRotationHeldUp
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "a rotation has been in progress for more than an hour"
              description: "A Region that holds the key is down. Wait for it, or exclude it with `meridian rotation activate KEY --without REGION`."
              runbook: "docs/health.md#a-rotation-waits"
  - name: volumes that fill up, and others that do not
    interval: 30s
    input_series:
      - {series: 'meridian_volume_full_in_seconds{job="meridian", instance="us", volume="data"}', values: "-1x40"}
      - {series: 'meridian_volume_full_in_seconds{job="meridian", instance="us", volume="mirror"}', values: "172800x40"}
      - {series: 'meridian_volume_full_in_seconds{job="meridian", instance="eu", volume="data"}', values: "3600x40"}
      - {series: 'meridian_volume_full_in_seconds{job="meridian", instance="ap", volume="data"}', values: "864000x40"}
      - {series: 'meridian_volume_size_bytes{job="meridian", instance="us", volume="data"}', values: "10737418240x40"}
      - {series: 'meridian_volume_free_bytes{job="meridian", instance="us", volume="data"}', values: "536870912x40"}
      - {series: 'meridian_volume_size_bytes{job="meridian", instance="eu", volume="data"}', values: "10737418240x40"}
      - {series: 'meridian_volume_free_bytes{job="meridian", instance="eu", volume="data"}', values: "2147483648x40"}
      - {series: 'meridian_volume_size_bytes{job="meridian", instance="ap", volume="data"}', values: "1073741824000x40"}
      - {series: 'meridian_volume_free_bytes{job="meridian", instance="ap", volume="data"}', values: "53687091200x40"}
    alert_rule_test:
      - eval_time: 16m
        alertname: MeridianVolumeFillsUp
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us, volume: mirror}
            exp_annotations:
              summary: "the mirror volume of us will be full in 2d 0h 0m 0s"
              description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
              runbook: "docs/health.md#a-volume-is-filling-up"
      - eval_time: 3m
        alertname: MeridianVolumeFullSoon
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: eu, volume: data}
            exp_annotations:
              summary: "the data volume of eu will be full in 1h 0m 0s"
              description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
              runbook: "docs/health.md#a-volume-is-filling-up"
      - eval_time: 3m
        alertname: MeridianVolumeNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us, volume: data}
            exp_annotations:
              summary: "the data volume of us has only 512MiB left"
              description: "Enlarge the volume, or archive or expire old audit records. A Region with a full volume refuses every request, and a full mirror stores no more records."
              runbook: "docs/health.md#a-volume-is-filling-up"
  - name: a certificate without its key
    interval: 30s
    input_series:
      - {series: 'meridian_reload_failed{job="meridian", instance="us"}', values: "0 1x4 0x20"}
      - {series: 'meridian_reload_failed{job="meridian", instance="eu"}', values: "0 1x25"}
    alert_rule_test:
      - eval_time: 7m
        alertname: MeridianReloadFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu}
            exp_annotations:
              summary: "eu cannot use a file of its configuration"
              description: "The node serves with the file's former contents, but may not start again. `meridian status` names the file."
              runbook: "docs/health.md#a-reload-has-failed"

  - name: a store or an audit log in trouble
    interval: 30s
    input_series:
      - {series: 'meridian_store_failed{job="meridian", instance="us"}', values: "0x20"}
      - {series: 'meridian_store_failed{job="meridian", instance="eu"}', values: "0x2 1x20"}
      - {series: 'meridian_audit_writing{job="meridian", instance="us"}', values: "1x2 0x20"}
      - {series: 'meridian_audit_unrecorded_requests{job="meridian", instance="eu"}', values: "0x2 7x20"}
      - {series: 'meridian_audit_queue{job="meridian", instance="us"}', values: "4000x20"}
      - {series: 'meridian_audit_damaged_day{job="meridian", instance="eu", day="2026-11-23"}', values: "_x2 1x20"}
      - {series: 'meridian_audit_retention_failing{job="meridian", instance="us"}', values: "0x2 1x20"}
      - {series: 'meridian_audit_mirror_lag_seconds{job="meridian", instance="us"}', values: "3x20"}
      - {series: 'meridian_audit_mirror_lag_seconds{job="meridian", instance="eu"}', values: "40+30x20"}
      - {series: 'meridian_audit_files_taken{job="meridian", instance="us"}', values: "0x2 1x20"}
    alert_rule_test:
      - eval_time: 2m
        alertname: MeridianAuditMirrorBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu}
            exp_annotations:
              summary: "the audit mirror has fallen behind eu"
              description: "A lost disk would take the records that it lacks. The log of `meridian audit mirror` has the cause."
              runbook: "docs/audit.md#the-mirror"
      - eval_time: 2m
        alertname: MeridianAuditFileTaken
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "another program has deleted, renamed or truncated the audit file of us"
              description: "The Region continues in a new file. `meridian audit verify` shows whether records are missing."
              runbook: "docs/health.md#an-audit-file-is-missing-or-damaged"
      - eval_time: 2m
        alertname: MeridianAuditRefusesRequests
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: us}
            exp_annotations:
              summary: "us refuses requests because they cannot be recorded"
              description: "The disk of the audit log is full or has failed. Operators' commands still work, in reserved space. Free space in the data directory's audit/."
              runbook: "docs/health.md#audit-log"
      - eval_time: 2m
        alertname: MeridianStoreFailed
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: eu}
            exp_annotations:
              summary: "the store of eu has failed"
              description: "Its disk is full or failing, or its data cannot be read; ReportFault in the audit log has the cause. Repair the disk and restart the node. The other Regions still work."
              runbook: "docs/health.md#a-store-has-failed"
      - eval_time: 2m
        alertname: MeridianAuditGap
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: eu}
            exp_annotations:
              summary: "eu has answered 7 requests without a record"
              description: "This is allowed by danger_go_on in its configuration. A signed gap record will have their number."
              runbook: "docs/health.md#requests-were-not-recorded"
      - eval_time: 2m
        alertname: MeridianAuditQueueLong
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "4000 audit records are waiting in us"
              description: "The disk is too slow for the number of requests. With more than 4,096 waiting records, requests are refused."
              runbook: "docs/health.md#requests-are-slow"
      - {eval_time: 2m, alertname: MeridianAuditRetentionFailing}
      - eval_time: 4m
        alertname: MeridianAuditRetentionFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "us cannot archive or delete old audit records"
              description: "The audit log keeps growing. The node's log has the cause, such as an archive that is full or not mounted."
              runbook: "docs/health.md#audit-retention"
      - {eval_time: 30s, alertname: MeridianAuditDayDamaged}
      - eval_time: 2m
        alertname: MeridianAuditDayDamaged
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu, day: "2026-11-23"}
            exp_annotations:
              summary: "the audit log of 2026-11-23 in eu is damaged"
              description: "Events and key metrics lack what cannot be read. `meridian audit verify` shows what is missing. Put a copy of the file back and restart the node."
              runbook: "docs/health.md#an-audit-file-is-missing-or-damaged"
  - name: requests that fail, are slow, or are denied
    interval: 30s
    input_series:
      - {series: 'meridian_requests_total{job="meridian", instance="us", operation="Encrypt", outcome="Success"}', values: "0+2700x40"}
      - {series: 'meridian_requests_total{job="meridian", instance="us", operation="Encrypt", outcome="KMSInternalException"}', values: "0+300x40"}
      - {series: 'meridian_requests_total{job="meridian", instance="eu", operation="Decrypt", outcome="AccessDeniedException"}', values: "0+300x40"}
      - {series: 'meridian_request_seconds_bucket{job="meridian", instance="us", operation="Encrypt", le="0.25"}', values: "0x40"}
      - {series: 'meridian_request_seconds_bucket{job="meridian", instance="us", operation="Encrypt", le="0.5"}', values: "0+3000x40"}
      - {series: 'meridian_request_seconds_bucket{job="meridian", instance="us", operation="Encrypt", le="+Inf"}', values: "0+3000x40"}
    alert_rule_test:
      - eval_time: 15m
        alertname: MeridianServerErrors
        exp_alerts:
          - exp_labels: {severity: critical, instance: us}
            exp_annotations:
              summary: "10% of the requests to us fail with server errors"
              description: "The node's log has the causes."
              runbook: "docs/health.md#requests-fail"
      - eval_time: 15m
        alertname: MeridianSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: us}
            exp_annotations:
              summary: "the p99 latency of data requests to us is 497.5ms"
              description: "Cryptography itself takes microseconds. Check the disk of the audit log and the load."
              runbook: "docs/health.md#requests-are-slow"
      - eval_time: 15m
        alertname: MeridianManyDenials
        exp_alerts:
          - exp_labels: {severity: warning, instance: eu}
            exp_annotations:
              summary: "eu denies 10 requests a second"
              description: "`meridian audit search --outcome denied` shows the callers and actions; `meridian explain-access` shows the reason."
              runbook: "docs/access.md#why-is-this-denied"
  - name: a Region without the material of its keys
    interval: 30s
    input_series:
      - {series: 'meridian_keys_behind{job="meridian", instance="ap"}', values: "0x4 3x10"}
      - {series: 'meridian_keys_behind{job="meridian", instance="us"}', values: "0x14"}
    alert_rule_test:
      - {eval_time: 2m, alertname: MeridianKeysBehind}
      - eval_time: 5m
        alertname: MeridianKeysBehind
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: ap}
            exp_annotations:
              summary: "ap lacks the newest material of 3 multi-Region keys"
              description: "The Region cannot encrypt with these keys, so cryptography with them depends on the other Regions. The node's log has the cause; `meridian keys describe KEY` shows which Regions have the material."
              runbook: "docs/health.md#missing-material"
  - name: what ends with time, and what may not be here
    interval: 30s
    input_series:
      - {series: 'meridian_imported_material_expires_seconds{job="meridian", instance="us"}', values: "86400x4"}
      - {series: 'meridian_certificate_expires_seconds{job="meridian", instance="us", certificate="cluster"}', values: "8640000x4"}
      - {series: 'meridian_certificate_expires_seconds{job="meridian", instance="us", certificate="api"}', values: "864000x4"}
      - {series: 'meridian_residency_refused_keys{job="meridian", instance="us"}', values: "2x4"}
      - {series: 'meridian_identity_lease_holds{job="meridian", instance="us"}', values: "0x4"}
    alert_rule_test:
      - eval_time: 1m
        alertname: MeridianIdentityLeaseOver
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: us}
            exp_annotations:
              summary: "us refuses the access keys of the directory"
              description: "It has not reached a majority of Regions for longer than its lease. Principals of the principals file still have access."
              runbook: "docs/majority.md#a-long-outage-of-the-other-regions"
      - eval_time: 1m
        alertname: MeridianImportedMaterialExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "imported material in us expires in 1d 0h 0m 0s"
              description: "The key then changes to PendingImport. Import the same material again with a later expiry."
              runbook: "docs/health.md#imported-material-expires"
      - eval_time: 1m
        alertname: MeridianCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us, certificate: api}
            exp_annotations:
              summary: "the api certificate of us expires in 10d 0h 0m 0s"
              description: "Without a valid certificate, applications (api), or operators and other Regions (cluster), cannot connect to the Region. Regions ignore the validity of their CA, but clients such as the AWS CLI do not. Replace the certificate and reload the node."
              runbook: "docs/certificates.md#renew-certificates"
      - eval_time: 1m
        alertname: MeridianResidencyRefused
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "us refuses 2 keys that a residency rule forbids there"
              description: "`meridian residency check` lists the keys and the rules."
              runbook: "docs/replicas.md#keys-that-violate-a-rule"
  - name: refused calls of AWS KMS beside its health checks, and scanners
    interval: 1m
    input_series:
      - {series: 'meridian_xks_requests_total{job="meridian", instance="us", operation="GetHealthStatus", outcome="Success"}', values: "0+1000x9"}
      - {series: 'meridian_xks_requests_total{job="meridian", instance="us", operation="Decrypt", outcome="Success"}', values: "0+10x9"}
      - {series: 'meridian_xks_requests_total{job="meridian", instance="us", operation="Decrypt", outcome="AccessDeniedException"}', values: "0+10x9"}
      - {series: 'meridian_xks_requests_total{job="meridian", instance="eu", operation="Unknown", outcome="InvalidUriPathException"}', values: "0+1000x9"}
    alert_rule_test:
      - eval_time: 8m
        alertname: MeridianXksRefused
        exp_alerts:
          - exp_labels: {severity: critical, instance: us, operation: Decrypt}
            exp_annotations:
              summary: "us refuses 50% of the Decrypt calls of AWS KMS"
              description: "Services of AWS that use these keys fail. `meridian audit search --outcome failure` shows the causes."
              runbook: "docs/health.md#requests-fail"
  - name: short-lived certificates before and after their renewal is due
    interval: 30s
    input_series:
      - {series: 'meridian_certificate_expires_seconds{job="meridian", instance="us", certificate="xks"}', values: "172800x4"}
      - {series: 'meridian_certificate_lifetime_seconds{job="meridian", instance="us", certificate="xks"}', values: "518400x4"}
      - {series: 'meridian_certificate_expires_seconds{job="meridian", instance="eu", certificate="xks"}', values: "86400x4"}
      - {series: 'meridian_certificate_lifetime_seconds{job="meridian", instance="eu", certificate="xks"}', values: "518400x4"}
      - {series: 'meridian_certificate_expires_seconds{job="meridian", instance="ap", certificate="xks"}', values: "2505600x4"}
      - {series: 'meridian_certificate_lifetime_seconds{job="meridian", instance="ap", certificate="xks"}', values: "7776000x4"}
    alert_rule_test:
      - eval_time: 1m
        alertname: MeridianCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu, certificate: xks}
            exp_annotations:
              summary: "the xks certificate of eu expires in 1d 0h 0m 0s"
              description: "Without a valid certificate, applications (api), or operators and other Regions (cluster), cannot connect to the Region. Regions ignore the validity of their CA, but clients such as the AWS CLI do not. Replace the certificate and reload the node."
              runbook: "docs/certificates.md#renew-certificates"
  - name: two clusters in one Prometheus
    interval: 30s
    input_series:
      - {series: 'meridian_raft_is_leader{job="meridian", instance="us", kms_cluster="prod"}', values: "0x9"}
      - {series: 'meridian_raft_committed_index{job="meridian", instance="us", kms_cluster="prod"}', values: "1x9"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="us", kms_cluster="prod"}', values: "1x9"}
      - {series: 'meridian_raft_is_leader{job="meridian", instance="us", kms_cluster="test"}', values: "1x9"}
      - {series: 'meridian_raft_committed_index{job="meridian", instance="us", kms_cluster="test"}', values: "900x9"}
      - {series: 'meridian_raft_applied_index{job="meridian", instance="us", kms_cluster="test"}', values: "900x9"}
    alert_rule_test:
      - {eval_time: 3m, alertname: MeridianRegionBehind}
      - eval_time: 3m
        alertname: MeridianNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, kms_cluster: prod}
            exp_annotations:
              summary: "the control log has no leader"
              description: "Cryptography still works in every Region. Replication, rotation, promotion and other shared changes need a majority of Regions."
              runbook: "docs/majority.md"
  - name: calls of AWS KMS that take longer than it waits
    interval: 1m
    input_series:
      - {series: 'meridian_xks_request_seconds_bucket{job="meridian", instance="us", le="0.25"}', values: "0+750x15"}
      - {series: 'meridian_xks_request_seconds_count{job="meridian", instance="us"}', values: "0+1000x15"}
      - {series: 'meridian_xks_request_seconds_bucket{job="meridian", instance="eu", le="0.25"}', values: "0+1000x15"}
      - {series: 'meridian_xks_request_seconds_count{job="meridian", instance="eu"}', values: "0+1000x15"}
    alert_rule_test:
      - eval_time: 12m
        alertname: MeridianXksSlow
        exp_alerts:
          - exp_labels: {severity: warning, instance: us}
            exp_annotations:
              summary: "25% of the calls of AWS KMS to us take over 250 ms"
              description: "AWS KMS has failed these requests. Check the disk of the audit log and the load."
              runbook: "docs/health.md#requests-are-slow"
  - name: a finding that lasts
    interval: 1m
    input_series:
      - {series: 'meridian_finding{job="meridian", instance="eu", finding="incomplete"}', values: "1x5"}
      - {series: 'meridian_finding{job="meridian", instance="us", finding="starting"}', values: "1 stale"}
    alert_rule_test:
      - eval_time: 3m
        alertname: MeridianRegionUnhealthy
        exp_alerts:
          - exp_labels: {severity: critical, job: meridian, instance: eu, finding: incomplete}
            exp_annotations:
              summary: "eu is not healthy: incomplete"
              description: "`meridian status` names the cause and the next step."
              runbook: "docs/health.md#incomplete"
  - name: a use behind an agent that cannot fail over
    interval: 1m
    input_series:
      - {series: 'meridian_agent_uses_without_failover{job="orders", instance="web-1"}', values: "0 2"}
      - {series: 'meridian_agent_uses_without_failover{job="orders", instance="web-2"}', values: "0 0"}
    alert_rule_test:
      - eval_time: 1m
        alertname: MeridianAgentCannotFailOver
        exp_alerts:
          - exp_labels: {severity: warning, job: orders, instance: web-1}
            exp_annotations:
              summary: "2 uses of keys behind the agent web-1 cannot fail over"
              description: "They stop with their Region. `meridian agent status` on that machine names each caller and key, the cause and the repair."
              runbook: "docs/agent.md#know-beforehand-whether-it-can-fail-over"
