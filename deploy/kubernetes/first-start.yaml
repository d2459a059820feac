# Allows the first three pods to bootstrap the cluster. This Service's DNS name only resolves while the Job is running,
# and the Job completes once the cluster is healthy. Kubernetes never reruns it, so if all pods later lose their
# volumes, they will not bootstrap a new, empty cluster.
apiVersion: v1
kind: Service
metadata:
  name: trimaran-first-start
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: trimaran-first-start}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: trimaran-first-start
spec:
  # Stop the Job eventually even if it cannot reach the cluster, e.g. because it has no client certificate.
  activeDeadlineSeconds: 3600
  template:
    metadata:
      labels: {app.kubernetes.io/name: trimaran-first-start, trimaran-client: "true"}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: wait
          image: localhost/trimaran:0.2.0
          args: [--endpoints=trimaran:2379, status, --wait]
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
