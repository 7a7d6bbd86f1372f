{{- include "meridian.keepName" . }}
{{- $tlsSecret := include "meridian.tlsSecret" . }}
{{- $hasArchive := eq (.Values.audit).retention "archive" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "meridian.name" . | quote }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "meridian.labels" . | nindent 4 }}
spec:
  # A Region is one node.
  replicas: 1
  serviceName: {{ include "meridian.name" . }}-pod
  # An update also replaces a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "meridian.selector" . | nindent 6 }}
  template:
    {{- include "meridian.pod" (dict "root" . "labels" (include "meridian.labels" .) "affinity" .Values.affinity) | nindent 4 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: meridian
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [node, --config, /etc/meridian/node.toml]
          env:
            {{- if not .Values.backups.enabled }}
            # The image names the volume of the backups.
            - name: CACHE_DIRECTORY
              value: /var/lib/meridian
            {{- end }}
            {{- include "meridian.environment" . | trim | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: api, containerPort: 8710}
            - {name: peer, containerPort: 8720}
            - {name: metrics, containerPort: 8730}
            {{- if (.Values.xks).enabled }}
            - {name: xks, containerPort: 8750}
            {{- end }}
          # The port answers after the store is loaded, which takes minutes for a large Region on a slow disk.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 900
          # A restart does not help a Region that waits for the others, so only readiness depends on them.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            # The user gets CAP_IPC_LOCK from the program's file.
            allowPrivilegeEscalation: {{ .Values.lockMemory }}
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              {{- if .Values.lockMemory }}
              add: [IPC_LOCK]
              {{- end }}
          volumeMounts:
            - {name: region, mountPath: /etc/meridian, readOnly: true}
            - {name: data, mountPath: /var/lib/meridian}
            {{- if .Values.backups.enabled }}
            - {name: backups, mountPath: /var/backups/meridian}
            {{- end }}
            {{- if $hasArchive }}
            - {name: archive, mountPath: /var/archive/meridian}
            {{- end }}
            {{- if $tlsSecret }}
            - {name: tls, mountPath: /run/meridian/tls, readOnly: true}
            {{- end }}
            {{- if .Values.api.existingSecret }}
            - {name: api, mountPath: /run/meridian/api, readOnly: true}
            {{- end }}
            {{- if (.Values.xks).existingSecret }}
            - {name: xks, mountPath: /run/meridian/xks, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        {{- range $name, $secret := dict "region" .Values.existingSecret "tls" $tlsSecret "api" .Values.api.existingSecret "xks" (.Values.xks).existingSecret }}
        {{- if $secret }}
        - name: {{ $name }}
          secret:
            secretName: {{ quote $secret }}
            # 0440: the node refuses a private file that others can read.
            defaultMode: 288
        {{- end }}
        {{- end }}
        {{- if $hasArchive }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ include "meridian.archiveClaim" (list (include "meridian.name" .) .Values.audit) | quote }}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {{- include "meridian.claim" .Values.data | nindent 8 }}
    {{- if .Values.backups.enabled }}
    - metadata: {name: backups}
      spec: {{- include "meridian.claim" .Values.backups | nindent 8 }}
    {{- end }}
