{{/*
These templates look at the Kubernetes cluster to decide what is safe. Each returns "true" or an empty string. Under
`helm template`, all lookups are empty, so the release always looks like a first installation.
*/}}

{{/* Whether a data volume of this release exists, possibly from an earlier installation. */}}
{{- define "trimaran.hasVolumes" -}}
{{- $pattern := printf "^data-%s-[0-9]+$" (include "trimaran.name" . | regexQuoteMeta) }}
{{- $found := false }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- $found = or $found (regexMatch $pattern .metadata.name) }}
{{- end }}
{{- if $found }}true{{ end }}
{{- end }}

{{/* Whether any member is ready, which proves that the cluster exists. */}}
{{- define "trimaran.isServing" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "trimaran.name" .) }}
{{- if dig "status" "readyReplicas" 0 $set }}true{{ end }}
{{- end }}

{{/* Whether this installation creates the cluster from a backup. */}}
{{- define "trimaran.restores" -}}
{{- if and .Release.IsInstall .Values.restore.file }}true{{ end }}
{{- end }}

{{/* Whether the bootstrap signal of an earlier revision is still on, because its Job is waiting for the cluster. */}}
{{- define "trimaran.isBootstrapPending" -}}
{{- $signal := lookup "v1" "Service" .Release.Namespace (printf "%s-bootstrap" (include "trimaran.name" .)) }}
{{- with dig "spec" "selector" "batch.kubernetes.io/job-name" "" $signal }}
{{- $job := lookup "batch/v1" "Job" $.Release.Namespace . }}
{{- if and $job (not (dig "status" "conditions" list $job)) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Whether this revision may create a new, empty cluster. Besides the first installation, that includes an upgrade that
corrects it while it is still pending, for example by fixing the image name.
*/}}
{{- define "trimaran.bootstraps" -}}
{{- if or (include "trimaran.restores" .) (include "trimaran.isServing" .) }}
{{- else if eq (int .Values.force.bootstrap) .Release.Revision }}true
{{- else if eq .Values.bootstrap "never" }}
{{- else if .Release.IsUpgrade }}{{ include "trimaran.isBootstrapPending" . }}
{{- else if not (include "trimaran.hasVolumes" .) }}true
{{- end }}
{{- end }}

{{/*
Whether an upgrade may skip the removal of members. That needs a quorum, but it must remain possible to repair a cluster
without one by changing its values, as long as `replicas` does not go down. The size comes from the ConfigMap, because
the StatefulSet may have been deleted or scaled by hand.
*/}}
{{- define "trimaran.skipsRemoval" -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" (include "trimaran.name" .)) }}
{{- if include "trimaran.bootstraps" . }}true
{{- else if and $record (not (include "trimaran.isServing" .)) }}
{{- if ge (int .Values.replicas) (len (splitList "," $record.data.TRIMARAN_JOIN)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Whether this revision changes the pods of an existing StatefulSet. */}}
{{- define "trimaran.restarts" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "trimaran.name" .) }}
{{- if ne (dig "metadata" "annotations" "checksum/pod" "" .) (include "trimaran.memberPod" $ | sha256sum) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
The names of the pods that a rolling update would not wait for, although they are not ready. An update begins with the
last pod regardless of the others, so it could take down a second member.
*/}}
{{- define "trimaran.unreadyPods" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "trimaran.name" .) }}
{{- $count := min .Values.replicas (dig "spec" "replicas" 1 $set) }}
{{- range until (int (sub $count 1)) }}
  {{- $name := printf "%s-%d" (include "trimaran.name" $) . }}
  {{- $isReady := false }}
  {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $name) }}
    {{- $isReady = or $isReady (and (eq .type "Ready") (eq .status "True")) }}
  {{- end }}
  {{- if not $isReady }} {{ $name }}{{ end }}
{{- end }}
{{- end }}
