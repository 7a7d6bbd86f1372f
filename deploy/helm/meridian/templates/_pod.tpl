{{/*
Renders what the pods of the node, the mirror and the Jobs have in common: their metadata, and the start of their spec.
It takes a dict with the chart's `root`, the pod's `labels` as YAML, and its `affinity` to other pods.
*/}}
{{- define "meridian.pod" -}}
{{- $values := .root.Values -}}
metadata:
  labels: {{- merge (fromYaml .labels) ($values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{- toYaml $values.podAnnotations | nindent 4 }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
    fsGroupChangePolicy: OnRootMismatch
    {{- with $values.podSecurityContext }}{{ toYaml . | nindent 4 }}{{ end }}
  {{- with $values.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- range $name := list "priorityClassName" "nodeSelector" "tolerations" }}
  {{- with get $values $name }}
  {{ $name }}: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with merge (pick ($values.affinity | default dict) "nodeAffinity") (.affinity | default dict) }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* Renders the mirror's affinity. The mirror should not fail together with a Region. */}}
{{- define "meridian.apartFromNodes" -}}
podAntiAffinity:
  preferredDuringSchedulingIgnoredDuringExecution:
    - weight: 100
      podAffinityTerm:
        topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {app.kubernetes.io/name: meridian}
{{- end }}

{{/* Renders a Job's affinity to the pod with these labels. Only pods on one Kubernetes node can share a claim with ReadWriteOnce. */}}
{{- define "meridian.beside" -}}
podAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{ toJson . }}
{{- end }}
