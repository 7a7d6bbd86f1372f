{{- if .Values.auditMirror.existingSecret }}
{{- $name := printf "%s-mirror" (include "meridian.name" . | trunc 45 | trimSuffix "-") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "meridian.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ quote $name }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: meridian-mirror, app.kubernetes.io/instance: {{ quote $name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: meridian-mirror, app.kubernetes.io/instance: {{ quote $name }}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
        fsGroupChangePolicy: OnRootMismatch
        {{- with .Values.podSecurityContext }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: meridian}
      containers:
        - name: mirror
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [audit, mirror, --cluster, /etc/meridian, --to, /var/lib/meridian/mirror]
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: operator, mountPath: /etc/meridian, readOnly: true}
            - {name: mirror, mountPath: /var/lib/meridian}
      volumes:
        - name: operator
          # 0440, as for the node.
          secret: {secretName: {{ quote .Values.auditMirror.existingSecret }}, defaultMode: 288}
  volumeClaimTemplates:
    - metadata: {name: mirror}
      spec: {{- include "meridian.claim" .Values.auditMirror | nindent 8 }}
{{- end }}
