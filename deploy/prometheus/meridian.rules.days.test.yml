# Tests the alerts that take days to fire: `promtool test rules meridian.rules.days.test.yml`.
# promtool has one evaluation interval per file, and a week in steps of 30 s takes it too long.
rule_files: [meridian.rules.yml]
evaluation_interval: 1h
tests:
  - name: an upgrade that is not finished
    interval: 4m
    input_series:
      - {series: 'meridian_format_level{job="meridian", instance="us"}', values: "5x2900"}
      - {series: 'meridian_readable_format_level{job="meridian", instance="us"}', values: "5x10 6x2900"}
      - {series: 'meridian_format_level{job="meridian", instance="eu"}', values: "6x2900"}
      - {series: 'meridian_readable_format_level{job="meridian", instance="eu"}', values: "6x2900"}
    alert_rule_test:
      - {eval_time: 6d, alertname: MeridianUpgradeNotFinished}
      - eval_time: 8d
        alertname: MeridianUpgradeNotFinished
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "us has had a new version for a week, and the upgrade is not finished"
              description: "Format level 5 is in force, so the cluster cannot use what the new version adds. `meridian upgrade status` shows what is missing, and `meridian upgrade finish` switches it on."
              runbook: "docs/upgrades.md#3-finish"
  - name: an old backup, and a Region without one
    interval: 1h
    input_series:
      - {series: 'meridian_backup_age_seconds{job="meridian", instance="us"}', values: "0+3600x60"}
      - {series: 'meridian_backup_age_seconds{job="meridian", instance="eu"}', values: "-1x60"}
      - {series: 'meridian_backup_age_seconds{job="meridian", instance="ap"}', values: "-1x60"}
      - {series: 'meridian_single_region_keys{job="meridian", instance="us"}', values: "3x60"}
      - {series: 'meridian_single_region_keys{job="meridian", instance="eu"}', values: "2x60"}
      - {series: 'meridian_single_region_keys{job="meridian", instance="ap"}', values: "0x60"}
      - {series: 'meridian_keys_without_backup{job="meridian", instance="eu"}', values: "2x60"}
      # This Region has accepted the risk.
      - {series: 'meridian_backup_age_seconds{job="meridian", instance="sa"}', values: "-1x60"}
      - {series: 'meridian_single_region_keys{job="meridian", instance="sa"}', values: "2x60"}
      - {series: 'meridian_keys_without_backup{job="meridian", instance="sa"}', values: "0x60"}
    alert_rule_test:
      - {eval_time: 47h, alertname: MeridianBackupOld}
      - {eval_time: 47h, alertname: MeridianNoBackup}
      - eval_time: 49h
        alertname: MeridianBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "the last backup of us is 2d 1h 0m 0s old"
              description: "The Region has written neither a backup file nor a full backup to its folder since then. Check the folder, and the timer meridian-backup@REGION."
              runbook: "docs/backups.md#back-up-every-day"
      - eval_time: 49h
        alertname: MeridianNoBackup
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: eu}
            exp_annotations:
              summary: "2 keys exist in eu only, and in no backup"
              description: "They are lost with the Region's disk. `meridian backup --help` shows how to make a backup."
              runbook: "docs/backups.md#keep-a-backup-folder"
  - name: a stopped timer beside a backup folder that works
    interval: 1h
    input_series:
      - {series: 'meridian_backup_age_seconds{job="meridian", instance="us"}', values: "60x60"}
      - {series: 'meridian_backup_series_age_seconds{job="meridian", instance="us"}', values: "0+3600x60"}
      # This Region has never had a timer.
      - {series: 'meridian_backup_series_age_seconds{job="meridian", instance="eu"}', values: "-1x60"}
    alert_rule_test:
      - {eval_time: 47h, alertname: MeridianDailyBackupStopped}
      - {eval_time: 49h, alertname: MeridianBackupOld}
      - eval_time: 49h
        alertname: MeridianDailyBackupStopped
        exp_alerts:
          - exp_labels: {severity: warning, job: meridian, instance: us}
            exp_annotations:
              summary: "the last daily backup file of us is 2d 1h 0m 0s old"
              description: "If the Region loses its disk together with its backup folder, later keys are lost. Check the timer meridian-backup@REGION."
              runbook: "docs/backups.md#back-up-every-day"
