{{- $name := include "trimaran.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    # Tells the next upgrade whether it will restart the pods.
    checksum/pod: {{ include "trimaran.memberPod" . | sha256sum }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # Start pods in parallel, since none is ready without a quorum. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      {{- include "trimaran.memberLabels" . | nindent 6 }}
  template:
    {{- include "trimaran.memberPod" . | nindent 4 }}
  # Volumes outlive their pods and the release, so neither scaling down nor an uninstall deletes data.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        {{- include "trimaran.claimSpec" . | nindent 8 }}
{{- /* Fewer than three members cannot tolerate any disruption, and a budget of zero would block node drains forever. */}}
{{- if ge (int .Values.replicas) 3 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  # Even in a large cluster, a shard may have only three replicas.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "trimaran.memberLabels" . | nindent 6 }}
{{- end }}
