{{- $name := include "trimaran.name" . -}}
# The settings that depend on the number of replicas. Pods read them each time they start, and they are kept out of the
# pod template so that scaling restarts nothing. The ConfigMap survives an uninstall, and tells the next installation
# what the retained volumes contain.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-cluster
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    auth: {{ .Values.auth.enabled | quote }}
    checksum/pod: {{ include "trimaran.memberPod" . | sha256sum }}
    restore: {{ .Values.restore.file | quote }}
data:
  TRIMARAN_JOIN: {{ include "trimaran.endpoints" . | quote }}
  {{- /* The first three pods create the cluster, and the others join it. */}}
  {{- $initial := list }}
  {{- range until (int (min 3 .Values.replicas)) }}
  {{- $initial = append $initial (printf "%s-%d=%s://%s-%d.%s:2380" $name . (include "trimaran.scheme" $) $name . (include "trimaran.podDomain" $)) }}
  {{- end }}
  TRIMARAN_INITIAL_CLUSTER: {{ join "," $initial | quote }}
  TRIMARAN_PROTOCOL: {{ .Values.protocol }}
  {{- /* Every smaller size is listed, to overwrite any `--help` that Helm did not prune when the cluster grew. */}}
  {{- $members := include "trimaran.members" . | splitList "," }}
  {{- range untilStep 1 (len $members) 1 }}
  SCALE_TO_{{ . }}: --keep={{ slice $members 0 . | join "," }}
  {{- end }}
  SCALE_TO_{{ len $members }}: --help
---
# This setting is a hook because it has to change before members are removed. Otherwise, a removed member would restart
# and join again.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-1"
data:
  TRIMARAN_DESIRED_MEMBERS: {{ include "trimaran.members" . | quote }}
  SCALE_TO_{{ len $members }}: --keep={{ join "," $members }}
---
# Removes the members that are no longer wanted, one at a time, before their pods are deleted. A pod cannot do this when
# it stops, because it cannot tell scaling from a restart. If a removal is unsafe, the Job and the upgrade fail.
#
# Removing members needs a quorum, which a change that repairs the cluster cannot wait for. A rollback or a tool such as
# Argo CD cannot tell in advance whether the size changes, so the Job finds out when it starts. The image has no shell,
# so the decision is made by the variable SCALE_TO_N. The first ConfigMap above still describes the previous revision
# at that point. If that had N members too, it overrides the variable with `--help`, and the command does nothing.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    # A rollback uses the hooks as they were rendered for its target revision, so it cannot know whether it scales down.
    helm.sh/hook: pre-rollback{{ if not (include "trimaran.skipsRemoval" .) }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 1
  template:
    {{- $args := list "member" "remove" (printf "$(CHART_SCALE_TO_%d)" (len $members)) }}
    {{- $configMaps := list (printf "%s-members" $name) (printf "%s-cluster" $name) }}
    {{- include "trimaran.commandPod" (dict "root" . "component" "scale-down" "args" $args "configMaps" $configMaps) | nindent 4 }}
