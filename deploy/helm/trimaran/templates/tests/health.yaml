# `helm test` passes once the cluster is healthy, using the same certificate and password as a client would.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "trimaran.name" . }}-test
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 120
  template:
    {{- include "trimaran.commandPod" (dict "root" . "component" "test" "args" (list "status" "--wait")) | nindent 4 }}
