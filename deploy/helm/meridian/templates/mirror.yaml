{{- if .Values.auditMirror.existingSecret }}
{{- $name := include "meridian.mirrorName" . }}
{{- $hasArchive := eq .Values.auditMirror.retention "archive" }}
{{- $labels := dict "app.kubernetes.io/name" "meridian-mirror" "app.kubernetes.io/instance" $name }}
{{- $affinity := include "meridian.apartFromNodes" . | fromYaml }}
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
    matchLabels: {{- toYaml $labels | nindent 6 }}
  template:
    {{- include "meridian.pod" (dict "root" . "labels" (toYaml $labels) "affinity" $affinity) | nindent 4 }}
      containers:
        - name: mirror
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - audit
            - mirror
            - --cluster=/etc/meridian
            - --out=/var/lib/meridian/mirror
            {{- if $hasArchive }}
            - --archive-to=/var/archive/meridian
            {{- else if eq .Values.auditMirror.retention "expire" }}
            - --expire
            {{- end }}
            {{- with .Values.auditMirror.keepBytes }}
            - --keep-bytes={{ int64 . }}
            {{- end }}
            {{- with .Values.auditMirror.keepDays }}
            - --keep-days={{ int64 . }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.auditMirror.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: operator, mountPath: /etc/meridian, readOnly: true}
            - {name: mirror, mountPath: /var/lib/meridian}
            {{- if $hasArchive }}
            - {name: archive, mountPath: /var/archive/meridian}
            {{- end }}
      volumes:
        - name: operator
          # 0440, as for the node.
          secret: {secretName: {{ quote .Values.auditMirror.existingSecret }}, defaultMode: 288}
        {{- if $hasArchive }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ include "meridian.archiveClaim" (list $name .Values.auditMirror) | quote }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: mirror}
      spec: {{- include "meridian.claim" .Values.auditMirror | nindent 8 }}
{{- end }}
