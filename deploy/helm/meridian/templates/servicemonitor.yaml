{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "meridian.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "meridian.selector" . | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
    - port: metrics
      interval: {{ .Values.serviceMonitor.interval }}
      # The alert rules select this job. They and the dashboard name a Region by its instance.
      relabelings:
        - {action: replace, targetLabel: job, replacement: meridian}
        - {action: replace, targetLabel: instance, replacement: {{ .Values.region | default .Values.tls.certManager.region | default (include "meridian.name" .) | quote }}}
{{- end }}
