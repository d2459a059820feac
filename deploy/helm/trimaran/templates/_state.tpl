{{/*
These templates look at the Kubernetes cluster to decide what is safe. A condition returns "true" or an empty string.
Under `helm template`, all lookups are empty, so the release always looks like a first installation.
*/}}

{{/* The claims of this release's data volumes, possibly from an earlier installation, as a JSON list. */}}
{{- define "trimaran.claims" -}}
{{- $pattern := printf "^data-%s-[0-9]+$" (include "trimaran.name" . | regexQuoteMeta) }}
{{- $claims := list }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if regexMatch $pattern .metadata.name }}{{ $claims = append $claims . }}{{ end }}
{{- end }}
{{- toJson $claims }}
{{- end }}

{{- define "trimaran.hasVolumes" -}}
{{- if include "trimaran.claims" . | fromJsonArray }}true{{ end }}
{{- end }}

{{/* The names of the members' pods that are ready, as a JSON list. They keep running while the StatefulSet is replaced. */}}
{{- define "trimaran.readyPods" -}}
{{- $ready := list }}
{{- range include "trimaran.claims" . | fromJsonArray }}
  {{- $name := trimPrefix "data-" .metadata.name }}
  {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $name) }}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = append $ready $name }}{{ end }}
  {{- end }}
{{- end }}
{{- toJson $ready }}
{{- end }}

{{/* Whether any member is ready, which proves that the cluster exists. */}}
{{- define "trimaran.isServing" -}}
{{- if include "trimaran.readyPods" . | fromJsonArray }}true{{ end }}
{{- end }}

{{/* Whether this installation creates the cluster from a backup. */}}
{{- define "trimaran.restores" -}}
{{- if and .Release.IsInstall .Values.restore.file }}true{{ end }}
{{- end }}

{{/*
What became of the previous revision's permission to create a cluster. Empty if it had none, or if its Job is gone.
  used     The Job saw a healthy cluster.
  unused   No cluster can have formed on the volumes, either in this attempt or before it.
  pending  The Job is still waiting. That proves nothing, since a cluster can serve clients before the Job notices.
  expired  The Job gave up, but the cluster may have formed since.

A cluster only forms if the Job's pod runs, and if all initial members start. So there are two proofs that none has: the
pod has never started, or an initial member's claim is older than that start and has never been bound.
*/}}
{{- define "trimaran.lastBootstrap" -}}
{{- $name := include "trimaran.name" . }}
{{- $signal := lookup "v1" "Service" .Release.Namespace (printf "%s-bootstrap" $name) }}
{{- $jobName := dig "spec" "selector" "batch.kubernetes.io/job-name" "" $signal }}
{{- with $job := and $jobName (lookup "batch/v1" "Job" .Release.Namespace $jobName) }}
  {{- if dig "status" "succeeded" 0 $job }}used
  {{- else if dig "status" "conditions" list $job }}expired
  {{- else if or (dig "status" "failed" 0 $job) (ne (dig "metadata" "annotations" "volumes" "" $job) "unused") }}pending
  {{- else }}
    {{- $isUnused := true }}
    {{- range (lookup "v1" "Pod" $.Release.Namespace "").items }}
      {{- if and (eq (dig "metadata" "labels" "batch.kubernetes.io/job-name" "" .) $jobName) (ne .status.phase "Pending") }}
        {{- $started := dig "state" "running" "startedAt" "" (first (.status.containerStatuses | default (list dict))) }}
        {{- $isBlocked := false }}
        {{- range include "trimaran.claims" $ | fromJsonArray }}
          {{- /* Timestamps are in UTC, so they can be compared as text. */}}
          {{- if and (regexMatch "-[012]$" .metadata.name) (eq .status.phase "Pending") (le .metadata.creationTimestamp $started) }}
            {{- $isBlocked = true }}
          {{- end }}
        {{- end }}
        {{- $isUnused = and $isUnused $isBlocked }}
      {{- end }}
    {{- end }}
    {{- ternary "unused" "pending" $isUnused }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Whether no cluster can have formed on the data volumes, if there are any. */}}
{{- define "trimaran.isBlank" -}}
{{- if or (not (include "trimaran.hasVolumes" .)) (eq (include "trimaran.lastBootstrap" .) "unused") }}true{{ end }}
{{- end }}

{{/*
Whether this revision may create a new, empty cluster. An installation needs proof that there has been none. An upgrade
takes over a permission that is still in force, so that it can correct the installation, for example its image name.
*/}}
{{- define "trimaran.bootstraps" -}}
{{- if or (include "trimaran.restores" .) (include "trimaran.isServing" .) }}
{{- else if eq (int .Values.force.bootstrap) .Release.Revision }}true
{{- else if eq .Values.bootstrap "never" }}
{{- else if .Release.IsInstall }}{{ include "trimaran.isBlank" . }}
{{- else if has (include "trimaran.lastBootstrap" .) (list "unused" "pending") }}true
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

{{/* Whether this upgrade changes the pods. The ConfigMap stands in for a StatefulSet that is being replaced. */}}
{{- define "trimaran.restarts" -}}
{{- $name := include "trimaran.name" . }}
{{- $previous := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and (not $previous) .Release.IsUpgrade (include "trimaran.isServing" .) }}
{{- $previous = lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" $name) }}
{{- end }}
{{- with $previous }}
{{- if ne (dig "metadata" "annotations" "checksum/pod" "" .) (include "trimaran.memberPod" $ | sha256sum) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
The names of the pods that a rolling update would not wait for, although they are not ready. An update begins with the
last pod regardless of the others, so it could take down a second member.
*/}}
{{- define "trimaran.unreadyPods" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "trimaran.name" .) }}
{{- $count := min .Values.replicas (dig "spec" "replicas" .Values.replicas $set) }}
{{- $ready := include "trimaran.readyPods" . | fromJsonArray }}
{{- range until (int (sub $count 1)) }}
  {{- $name := printf "%s-%d" (include "trimaran.name" $) . }}
  {{- if not (has $name $ready) }} {{ $name }}{{ end }}
{{- end }}
{{- end }}
