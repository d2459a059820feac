{{- if include "trimaran.bootstraps" . }}
{{- $name := include "trimaran.name" . -}}
# Pods with empty volumes may only create a cluster while this Service's name resolves. It does so while the Job runs,
# and the Job ends once the cluster is healthy. If all pods later lose their volumes, they wait for an operator instead
# of serving an empty store.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-bootstrap
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
    app.kubernetes.io/component: bootstrap
spec:
  clusterIP: None
  selector:
    {{- include "trimaran.releaseLabels" . | nindent 4 }}
    app.kubernetes.io/component: bootstrap
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job cannot be modified, so an upgrade that corrects the first installation needs a new one.
  name: {{ $name }}-bootstrap-{{ .Release.Revision }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  # Withdraw the permission eventually, even if the cluster never becomes healthy.
  activeDeadlineSeconds: 3600
  template:
    {{- include "trimaran.commandPod" (dict "root" . "component" "bootstrap" "args" (list "status" "--wait")) | nindent 4 }}
{{- end }}
