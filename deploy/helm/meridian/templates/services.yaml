apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "meridian.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.api.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.api.service.type }}
  selector: {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - {name: api, port: {{ .Values.api.service.port }}, targetPort: api}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peer
  labels: {{- include "meridian.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.peer.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.peer.service.type }}
  # A new Region becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector: {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: {{ .Values.peer.service.port }}, targetPort: peer}
---
# Names the pod, and keeps its metrics off the Services that may have a load balancer.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pod
  labels:
    {{- include "meridian.labels" . | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "meridian.selector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 8730, targetPort: metrics}
