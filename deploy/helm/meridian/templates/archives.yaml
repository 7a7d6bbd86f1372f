{{- /* Claims of their own, because Kubernetes lets no running StatefulSet get a further claim template. */}}
{{- range $name, $log := include "meridian.archivedLogs" . | fromJson }}
{{- if not $log.archive.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "meridian.archiveClaim" (list $name $log) | quote }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "meridian.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "meridian.claim" $log.archive | nindent 2 }}
{{- end }}
{{- end }}
