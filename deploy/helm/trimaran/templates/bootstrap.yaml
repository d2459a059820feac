{{- $name := printf "%s-bootstrap" (include "trimaran.name" .) }}
{{- /*
A Job can be neither modified nor rerun, so each attempt needs a new name. Without lookups the name stays the same, so
applying the manifests again has no effect.
*/}}
{{- $job := printf "%s-first" $name }}
{{- if or (lookup "v1" "Service" .Release.Namespace $name) (lookup "batch/v1" "Job" .Release.Namespace $job) }}
{{- $job = printf "%s-%s" $name (randAlphaNum 6 | lower) }}
{{- end -}}
# Pods with empty volumes may only create a cluster while this Service's name resolves. It does so while the bootstrap
# Job runs, and the Job ends once the cluster is healthy. If all pods later lose their volumes, they wait for an operator
# instead of serving an empty store.
#
# The Service is a hook so that a rollback leaves it alone. A rollback may recreate the Job, but not the permission.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
spec:
  clusterIP: None
  selector:
{{- if not (include "trimaran.bootstraps" .) }}
    # This matches no pod. Without a selector, the Service would keep any endpoints that it already has.
    batch.kubernetes.io/job-name: {{ $name }}-off
{{- else }}
    batch.kubernetes.io/job-name: {{ $job }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    # The Job tells the next installation whether a cluster can have formed on the retained volumes.
    helm.sh/resource-policy: keep
    volumes: {{ if include "trimaran.isBlank" . }}unused{{ else }}unknown{{ end }}
spec:
  # Withdraw the permission eventually, even if the cluster never becomes healthy.
  activeDeadlineSeconds: 3600
  template:
    {{- include "trimaran.commandPod" (dict "root" . "component" "bootstrap" "args" (list "status" "--wait")) | nindent 4 }}
{{- end }}
