# The KMS plugin as a static pod, for /etc/kubernetes/manifests of each machine with an API server. Replace IMAGE, KEY-ID
# and the Regions; docs/integrations.md#kubernetes-secrets has the commands.
apiVersion: v1
kind: Pod
metadata:
  name: meridian-kubernetes-plugin
  namespace: kube-system
spec:
  # The API server needs the plugin before the network of pods exists.
  hostNetwork: true
  priorityClassName: system-node-critical
  # The kubelet does not resolve the class of a static pod.
  priority: 2000001000
  containers:
    - name: plugin
      image: IMAGE
      args:
        - kubernetes-plugin
        - --key=KEY-ID
        - --region=us-east-1
        - --region=eu-west-1
        - --socket=/run/meridian-kubernetes/kms.sock
        - --state=/var/lib/meridian-kubernetes/state
        - --cluster=/etc/meridian-kubernetes/cluster.toml
        - --principal=/etc/meridian-kubernetes/principal-kubernetes.pem
        - --ops-listen=127.0.0.1:8740
      livenessProbe:
        httpGet: {host: 127.0.0.1, port: 8740, path: /healthz}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {host: 127.0.0.1, port: 8740, path: /readyz}
        timeoutSeconds: 5
      resources:
        requests: {cpu: 10m, memory: 64Mi}
      securityContext:
        # Only the socket's owner can connect, so this must be the API server's user.
        runAsUser: 0
        runAsGroup: 0
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
        seccompProfile: {type: RuntimeDefault}
      volumeMounts:
        - {name: configuration, mountPath: /etc/meridian-kubernetes, readOnly: true}
        - {name: socket, mountPath: /run/meridian-kubernetes}
        - {name: state, mountPath: /var/lib/meridian-kubernetes}
  volumes:
    - name: configuration
      hostPath: {path: /etc/meridian-kubernetes, type: Directory}
    - name: socket
      hostPath: {path: /run/meridian-kubernetes, type: DirectoryOrCreate}
    - name: state
      hostPath: {path: /var/lib/meridian-kubernetes, type: DirectoryOrCreate}
