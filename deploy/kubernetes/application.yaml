# An application that uses Meridian with its service account's token, and with the agent as a sidecar. It runs under the
# pod security level `restricted`, and needs Kubernetes 1.29 or later. Replace the images, the endpoints and the role;
# docs/agent.md has the commands.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
spec:
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
    spec:
      serviceAccountName: orders
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: meridian-agent
          image: registry.example.net/meridian:1.0.0
          # This makes it a sidecar, which starts before the application and stops after it.
          restartPolicy: Always
          args:
            - agent
            - --ca=/etc/meridian/ca.pem
            - --endpoint=us-east-1=https://kms-use1.example.net:8710
            - --endpoint=eu-west-1=https://kms-euw1.example.net:8710
            - --endpoint=ap-southeast-1=https://kms-apse1.example.net:8710
          # With --live the application also starts while no Region answers. The kubelet cannot reach a port on loopback.
          startupProbe:
            exec: {command: [meridian, health, --live, --address=127.0.0.1:8760]}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 60
          resources:
            requests: {cpu: 10m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Without subPath, so that the agent gets a changed ca.pem.
            - {name: meridian-ca, mountPath: /etc/meridian, readOnly: true}
      containers:
        - name: orders
          image: registry.example.net/orders:1.0.0
          env:
            # The home Region. boto3 reads only the second variable.
            - {name: AWS_REGION, value: us-east-1}
            - {name: AWS_DEFAULT_REGION, value: us-east-1}
            - {name: AWS_ROLE_ARN, value: "arn:aws:iam::111122223333:role/orders"}
            - {name: AWS_WEB_IDENTITY_TOKEN_FILE, value: /var/run/secrets/meridian/token}
            # The agent can fail over only with sessions that were issued through it.
            - {name: AWS_ENDPOINT_URL_STS, value: "http://127.0.0.1:8760"}
            - {name: AWS_ENDPOINT_URL_KMS, value: "http://127.0.0.1:8760"}
            - {name: no_proxy, value: 127.0.0.1}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: token, mountPath: /var/run/secrets/meridian, readOnly: true}
      volumes:
        - name: meridian-ca
          configMap: {name: meridian-ca}
        - name: token
          projected:
            sources:
              - serviceAccountToken: {audience: sts.amazonaws.com, expirationSeconds: 3600, path: token}
