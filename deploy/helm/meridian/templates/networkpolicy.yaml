{{- $policy := .Values.networkPolicy }}
{{- if $policy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "meridian.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "meridian.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "meridian.selector" . | nindent 6 }}
  policyTypes: [Ingress{{ if $policy.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 8710}]
      from: {{ toJson $policy.apiFrom }}
    {{- with .Values.api.service.loadBalancerSourceRanges }}
    - ports: [{port: 8710}]
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
    {{- end }}
    {{- if (.Values.xks).enabled }}
    - ports: [{port: 8750}]
      from: {{ toJson $policy.xksFrom }}
    {{- end }}
    - ports: [{port: 8720}]
      from: {{ toJson $policy.peerFrom }}
    - ports: [{port: 8730}]
      from: {{ toJson $policy.metricsFrom }}
  {{- with $policy.egress }}
  egress: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
