# Lets the first three pods create the cluster. The name of this Service resolves only while the Job runs, and the Job ends
# when the cluster is healthy. Kubernetes does not run it again, so pods that have all lost their volumes serve no empty store.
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
  # It also ends if it can never see the cluster, for example because it has no client certificate.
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
