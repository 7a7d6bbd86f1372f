{{- $wanted := .Values.tls.certManager }}
{{- if $wanted.enabled }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "meridian.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "meridian.labels" . | nindent 4 }}
spec:
  secretName: {{ include "meridian.tlsSecret" . }}
  issuerRef: {{- toYaml $wanted.issuerRef | nindent 4 }}
  duration: {{ $wanted.duration }}
  commonName: {{ $wanted.region }}.meridian.internal
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  uris: ["spiffe://{{ $wanted.clusterId }}/region/{{ $wanted.region }}"]
  dnsNames:
    - {{ $wanted.region }}.meridian.internal
    - {{ include "meridian.name" . | quote }}
    - {{ include "meridian.name" . }}.{{ .Release.Namespace }}
    - {{ include "meridian.name" . }}.{{ .Release.Namespace }}.svc
    {{- range $wanted.dnsNames }}
    - {{ quote . }}
    {{- end }}
  {{- with $wanted.ipAddresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
{{- end }}
