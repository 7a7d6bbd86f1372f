{{/* The name of the resources. Under an alias, Helm gives the chart that name. */}}
{{- define "meridian.name" -}}
{{- $part := .Values.nameOverride | default (ternary "" .Chart.Name (eq .Chart.Name "meridian")) }}
{{- $name := .Values.fullnameOverride | default (list .Release.Name $part | compact | join "-" | lower | replace "_" "-") }}
{{- if gt (len $name) 52 }}
{{- fail (printf "the name %s has more than the 52 characters of a StatefulSet; set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{/* Refuses to rename a Region that runs under the release's name, because the new name would get empty volumes. */}}
{{- define "meridian.keepName" -}}
{{- if and .Release.IsUpgrade (ne (include "meridian.name" .) .Release.Name) }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- range dig "spec" "template" "spec" "volumes" list $running }}
{{- if and (eq .name "region") (eq (dig "secret" "secretName" "" .) $.Values.existingSecret) }}
{{- fail (printf "this Region runs as %s; set fullnameOverride to that name, so that it keeps its volumes" $.Release.Name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "meridian.selector" -}}
app.kubernetes.io/name: meridian
app.kubernetes.io/instance: {{ include "meridian.name" . | quote }}
{{- end }}

{{- define "meridian.labels" -}}
{{ include "meridian.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The Secret with the node's certificate, if that is not the one in the Region's directory. */}}
{{- define "meridian.tlsSecret" -}}
{{- if .Values.tls.certManager.enabled }}
{{- if .Values.tls.existingSecret }}{{ fail "set only one of tls.existingSecret and tls.certManager.enabled" }}{{ end }}
{{- include "meridian.name" . }}-tls
{{- else }}
{{- .Values.tls.existingSecret }}
{{- end }}
{{- end }}

{{/* A value in TOML. JSON has the same texts, numbers and flags. */}}
{{- define "meridian.toml" -}}
{{- $items := list }}
{{- if kindIs "map" . }}
{{- range $key, $value := . }}{{ $items = append $items (printf "%s = %s" $key (include "meridian.toml" $value)) }}{{ end }}
{{- printf "{ %s }" (join ", " $items) }}
{{- else if kindIs "slice" . }}
{{- range . }}{{ $items = append $items (include "meridian.toml" .) }}{{ end }}
{{- printf "[%s]" (join ", " $items) }}
{{- else }}
{{- toJson . }}
{{- end }}
{{- end }}

{{/* The keys of node.toml that belong to the pod, and then .Values.settings, as environment variables. */}}
{{- define "meridian.environment" -}}
{{- $keys := dict "data_dir" "/var/lib/meridian/data" "limits.shutdown_drain_ms" 5000 }}
{{- $keys = merge $keys (dict "api.listen" "0.0.0.0:8710" "grpc.listen" "0.0.0.0:8720" "ops.listen" "0.0.0.0:8730") }}
{{- if not (dig "audit" "danger_go_on" false .Values.settings) }}
{{- $_ := set $keys "limits.disk_watch_ms" 10000 }}
{{- end }}
{{- if .Values.backups.enabled }}
{{- $_ := set $keys "backup.directory" "/var/backups/meridian" }}
{{- end }}
{{- with .Values.audit }}
{{- if eq .retention "archive" }}{{ $_ := set $keys "audit.archive_to" "/var/archive/meridian" }}{{ end }}
{{- if eq .retention "expire" }}{{ $_ := set $keys "audit.expire" true }}{{ end }}
{{- with .keepBytes }}{{ $_ := set $keys "audit.keep_bytes" (int64 .) }}{{ end }}
{{- with .keepDays }}{{ $_ := set $keys "audit.keep_days" (int64 .) }}{{ end }}
{{- end }}
{{- if .Values.api.existingSecret }}
{{- $keys = merge $keys (dict "api.cert" "/run/meridian/api/tls.crt" "api.key" "/run/meridian/api/tls.key") }}
{{- end }}
{{- if include "meridian.tlsSecret" . }}
{{- $keys = merge $keys (dict "tls.cert" "/run/meridian/tls/tls.crt" "tls.key" "/run/meridian/tls/tls.key") }}
{{- $keys = merge $keys (dict "api.cert" "/run/meridian/tls/tls.crt" "api.key" "/run/meridian/tls/tls.key") }}
{{- end }}
{{- if (.Values.xks).enabled }}
{{- $_ := set $keys "xks.listen" "0.0.0.0:8750" }}
{{- if (.Values.xks).existingSecret }}
{{- $keys = merge $keys (dict "xks.cert" "/run/meridian/xks/tls.crt" "xks.key" "/run/meridian/xks/tls.key") }}
{{- end }}
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if kindIs "map" $value }}
{{- range $key, $inner := $value }}{{ $_ := set $keys (printf "%s.%s" $name $key) $inner }}{{ end }}
{{- else }}
{{- $_ := set $keys $name $value }}
{{- end }}
{{- end }}
{{- range $key, $value := $keys }}
- name: MERIDIAN__{{ $key | replace "." "__" | upper }}
  value: {{ ternary $value (include "meridian.toml" $value) (kindIs "string" $value) | replace "$" "$$" | quote }}
{{- end }}
{{- end }}

{{- define "meridian.mirrorName" -}}
{{ include "meridian.name" . | trunc 45 | trimSuffix "-" }}-mirror
{{- end }}

{{/* The values of the logs that have an archive, by the name of their StatefulSet, as JSON. */}}
{{- define "meridian.archivedLogs" -}}
{{- $logs := dict }}
{{- if eq (.Values.audit).retention "archive" }}
{{- $_ := set $logs (include "meridian.name" .) .Values.audit }}
{{- end }}
{{- if and .Values.auditMirror.existingSecret (eq .Values.auditMirror.retention "archive") }}
{{- $_ := set $logs (include "meridian.mirrorName" .) .Values.auditMirror }}
{{- end }}
{{- toJson $logs }}
{{- end }}

{{/* The name of an archive's claim, from a list of a StatefulSet's name and the values of its log. */}}
{{- define "meridian.archiveClaim" -}}
{{ (last .).archive.existingClaim | default (printf "archive-%s" (first .)) }}
{{- end }}

{{/* The spec of a claim, from values with a size and a storageClass. */}}
{{- define "meridian.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests:
    storage: {{ .size }}
{{- with .storageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}
