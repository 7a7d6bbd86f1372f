{{- if (.Values.bucket).existingSecret }}
{{- $node := include "meridian.name" . }}
{{- /* For each StatefulSet, its claims by the name of their folder in the bucket. */}}
{{- $owners := dict }}
{{- if .Values.backups.enabled }}
{{- $_ := set $owners $node (dict "backups" (printf "backups-%s-0" $node)) }}
{{- end }}
{{- range $name, $log := include "meridian.archivedLogs" . | fromJson }}
{{- $claims := dict (eq $name $node | ternary "archive" "mirror-archive") (include "meridian.archiveClaim" (list $name $log)) }}
{{- $_ := set $owners $name (merge $claims (get $owners $name | default dict)) }}
{{- end }}
{{- if not $owners }}{{ fail "bucket has nothing to copy: enable backups, or set a retention to archive" }}{{ end }}
{{- range $owner, $claims := $owners }}
{{- $labels := dict "app.kubernetes.io/name" "meridian-bucket" "app.kubernetes.io/instance" $owner }}
{{- $ownerLabels := dict "app.kubernetes.io/name" (eq $owner $node | ternary "meridian" "meridian-mirror") "app.kubernetes.io/instance" $owner }}
{{- $affinity := include "meridian.beside" $ownerLabels | fromYaml }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ printf "%s-%s" ($node | trunc 38 | trimSuffix "-") (eq $owner $node | ternary "bucket" "mirror-bucket") | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "meridian.labels" $ | nindent 4 }}
spec:
  schedule: {{ quote $.Values.bucket.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
    spec:
      # The pod of a finished Job keeps its claims from being deleted.
      ttlSecondsAfterFinished: 1800
      backoffLimit: 1
      # A copy that hangs must not block the following ones. The next run continues with the files that are missing.
      activeDeadlineSeconds: 21600
      template:
        {{- include "meridian.pod" (dict "root" $ "labels" (toYaml $labels) "affinity" $affinity) | nindent 8 }}
          restartPolicy: Never
          containers:
            {{- range $folder, $_ := $claims }}
            - name: {{ $folder }}
              image: {{ quote $.Values.bucket.image }}
              command:
                - /bin/sh
                - -c
                - |
                  {{- $.Files.Get "files/copy-to-bucket" | trim | nindent 18 }}
                - copy-to-bucket
              args: [/source, "bucket:{{ $folder }}"]
              env:
                - {name: RCLONE_CONFIG, value: /etc/rclone/rclone.conf}
              terminationMessagePolicy: FallbackToLogsOnError
              resources: {{- toYaml $.Values.bucket.resources | nindent 16 }}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: rclone, mountPath: /etc/rclone, readOnly: true}
                - {name: {{ $folder }}, mountPath: /source, readOnly: true}
                - {name: work, mountPath: /tmp}
            {{- end }}
          volumes:
            - {name: work, emptyDir: {}}
            - name: rclone
              # 0440, as for the node.
              secret: {secretName: {{ quote $.Values.bucket.existingSecret }}, defaultMode: 288}
            {{- range $folder, $claim := $claims }}
            - name: {{ $folder }}
              persistentVolumeClaim: {claimName: {{ quote $claim }}, readOnly: true}
            {{- end }}
{{- end }}
{{- end }}
