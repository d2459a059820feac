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

{{/*
Whether this revision may create a new, empty cluster.

Besides the first installation, that includes an upgrade that corrects it, for example by fixing the image name. Such a
release has a bootstrap Job that has never seen a healthy cluster.
*/}}
{{- define "trimaran.bootstraps" -}}
{{- if or (eq .Values.bootstrap "never") (include "trimaran.restores" .) (include "trimaran.isServing" .) }}
{{- else if eq .Values.bootstrap "always" }}true
{{- else if .Release.IsInstall }}
  {{- if not (include "trimaran.hasVolumes" .) }}true{{ end }}
{{- else }}
  {{- $pattern := printf "^%s-bootstrap-[0-9]+$" (include "trimaran.name" . | regexQuoteMeta) }}
  {{- $isPending := false }}
  {{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
    {{- $isPending = or $isPending (and (regexMatch $pattern .metadata.name) (not (dig "status" "succeeded" 0 .))) }}
  {{- end }}
  {{- if $isPending }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Whether an upgrade may skip the removal of members. That needs a quorum, but it must remain possible to repair a cluster
without one by changing its values, as long as `replicas` does not go down.
*/}}
{{- define "trimaran.skipsRemoval" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "trimaran.name" .) }}
{{- if include "trimaran.bootstraps" . }}
  {{- if or (not $set) (ge (int .Values.replicas) (int $set.spec.replicas)) }}true{{ end }}
{{- else if and $set (ge (int .Values.replicas) (int $set.spec.replicas)) (not (include "trimaran.isServing" .)) }}true
{{- end }}
{{- end }}
