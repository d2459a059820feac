{{- /* Rejects values that contradict each other or the existing cluster. Renders nothing. */}}
{{- $name := include "trimaran.name" . }}

{{- /* A CronJob's name may have 52 characters, and ours adds "-backup". */}}
{{- if or (gt (len $name) 45) (not (regexMatch "^[a-z][-a-z0-9]*$" $name)) }}
{{- fail (printf "the name %s must start with a letter, have no dots, and have at most 45 characters; choose another release name" $name) }}
{{- end }}
{{- if not (or .Values.apis.etcd .Values.apis.zookeeper .Values.apis.consul) }}
{{- fail "enable at least one of apis.etcd, apis.zookeeper and apis.consul" }}
{{- end }}
{{- if and .Values.tls.existingSecret .Values.tls.issuerRef }}
{{- fail "set only one of tls.existingSecret and tls.issuerRef" }}
{{- end }}
{{- if and (not .Values.tls.enabled) (or .Values.tls.existingSecret .Values.tls.issuerRef) }}
{{- fail "tls.existingSecret and tls.issuerRef require tls.enabled" }}
{{- end }}
{{- if and (not .Values.auth.enabled) .Values.auth.existingSecret }}
{{- fail "auth.existingSecret requires auth.enabled" }}
{{- end }}
{{- if ne (empty .Values.restore.file) (empty .Values.restore.existingClaim) }}
{{- fail "set both restore.existingClaim and restore.file, or neither" }}
{{- end }}

{{- $hasVolumes := include "trimaran.hasVolumes" . }}
{{- $restores := include "trimaran.restores" . }}
{{- $hasData := and $hasVolumes (not (include "trimaran.bootstraps" .)) }}
{{- if and $restores $hasVolumes }}
{{- fail (printf "cannot restore, because volumes named data-%s-N exist. Delete them to replace their data with the backup, or unset restore to keep it" $name) }}
{{- end }}

{{- if .Values.auth.enabled }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "trimaran.passwordSecret" .) }}
{{- if contains "\n" (dig "data" "password" "" $secret | b64dec) }}
{{- fail (printf "the password in the Secret %s contains a newline; create it with --from-literal" (include "trimaran.passwordSecret" .)) }}
{{- end }}
{{- /* A newly generated password would not match the one that is stored with the data. */}}
{{- if and (or $hasData $restores) (not $secret) (not .Values.auth.existingSecret) }}
{{- fail (printf "the data already exists, but the Secret %s-root does not. Put the root password in a Secret under the key `password`, and set auth.existingSecret" $name) }}
{{- end }}
{{- end }}

{{- $recorded := (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name)).data }}
{{- if and $hasData $recorded }}
{{- if ne (hasPrefix "https:" $recorded.TRIMARAN_JOIN) .Values.tls.enabled }}
{{- fail "tls.enabled cannot be changed, because it is part of each member's address. Back up the cluster, and restore it as a new release" }}
{{- end }}
{{- if ne $recorded.TRIMARAN_PROTOCOL .Values.protocol }}
{{- fail (printf "protocol cannot be changed from %s. Back up the cluster, and restore it as a new release" $recorded.TRIMARAN_PROTOCOL) }}
{{- end }}
{{- $count := len (splitList "," $recorded.TRIMARAN_DESIRED_MEMBERS) }}
{{- if and .Release.IsInstall (lt (int .Values.replicas) $count) }}
{{- fail (printf "the existing volumes belong to a cluster of %d members. Install with replicas=%d, and then scale down with `helm upgrade`" $count $count) }}
{{- end }}
{{- end }}
