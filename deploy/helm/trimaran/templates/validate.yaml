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
{{- range $check, $revision := .Values.force }}
{{- if gt (int $revision) $.Release.Revision }}
{{- fail (printf "force.%s names a future revision; this one is %d. Unset it if it is left over from an earlier upgrade" $check $.Release.Revision) }}
{{- end }}
{{- end }}

{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-cluster" $name) }}
{{- $hasVolumes := include "trimaran.hasVolumes" . }}
{{- $restores := include "trimaran.restores" . }}
{{- $bootstraps := include "trimaran.bootstraps" . }}
{{- $hasData := and $hasVolumes (not $bootstraps) }}
{{- if and $restores $hasVolumes }}
{{- fail (printf "cannot restore, because volumes named data-%s-N exist. Delete them if an earlier restore failed, or to replace their data with the backup. To keep their data, unset restore" $name) }}
{{- end }}

{{- if and (eq .Values.bootstrap "auto") (has (include "trimaran.lastBootstrap" .) (list "pending" "expired")) (not (or $bootstraps $restores (include "trimaran.isServing" .))) }}
{{- fail (printf "the last attempt to create the cluster never saw it healthy, but the volumes data-%s-N may hold or have held data. If the cluster has ever served clients, add --set bootstrap=never to resume it. Otherwise, add --set force.bootstrap=%d to create an empty cluster" $name .Release.Revision) }}
{{- end }}

{{- if .Values.auth.enabled }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "trimaran.passwordSecret" .) }}
{{- if contains "\n" (dig "data" "password" "" $secret | b64dec) }}
{{- fail (printf "the password in the Secret %s contains a newline; create it with --from-literal" (include "trimaran.passwordSecret" .)) }}
{{- end }}
{{- /* A newly generated password would not match the one that is stored with the data. */}}
{{- $hadAuth := ne (dig "metadata" "annotations" "auth" "true" $record) "false" }}
{{- if and (or (and $hasData $hadAuth) $restores) (not $secret) (not .Values.auth.existingSecret) }}
{{- fail (printf "the data already exists, but the Secret %s-root does not. Put the root password in a Secret under the key `password`, and set auth.existingSecret" $name) }}
{{- end }}
{{- end }}

{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and .Release.IsUpgrade (not $set) (not $bootstraps) }}
{{- /* Upgrades inherit `restore` from the installation. The ConfigMap only names the file if the restore succeeded. */}}
{{- if and .Values.restore.file (not (and $record $hasVolumes (eq (dig "metadata" "annotations" "restore" .Values.restore.file $record) .Values.restore.file))) }}
{{- fail "a restore needs `helm install`. Uninstall the release, delete its data volumes, and install it again" }}
{{- else if not $hasVolumes }}
{{- fail (printf "this upgrade would add the cluster to an existing release. To create an empty cluster, add --set force.bootstrap=%d" .Release.Revision) }}
{{- end }}
{{- end }}

{{- /* Kubernetes would reject this too, but only after the hooks have run and other resources have changed. */}}
{{- with $set }}
{{- $old := (first .spec.volumeClaimTemplates).spec }}
{{- $new := $.Values.storage }}
{{- $bytes := include "trimaran.bytes" $new.size | int64 }}
{{- $keepsClass := eq ($old.storageClassName | default "") $new.className }}
{{- if not (and $keepsClass (eq (include "trimaran.bytes" $old.resources.requests.storage | int64) $bytes)) }}
{{- $kubectl := printf "kubectl --namespace %s" $.Release.Namespace }}
{{- $smaller := list }}
{{- range include "trimaran.claims" $ | fromJsonArray }}
{{- if and $keepsClass (eq .status.phase "Bound") (lt (include "trimaran.bytes" .spec.resources.requests.storage | int64) $bytes) }}
{{- $smaller = append $smaller .metadata.name }}
{{- end }}
{{- end }}
{{- $effect := "The existing volumes stay as they are. To apply the settings to new volumes" }}
{{- $commands := list }}
{{- with $smaller }}
{{- $effect = "To grow the volumes, which their StorageClass must allow" }}
{{- $patch := dict "spec" (dict "resources" (dict "requests" (dict "storage" $new.size))) }}
{{- $commands = list (printf "%s patch pvc %s --patch '%s'" $kubectl (join " " .) (toJson $patch)) }}
{{- end }}
{{- $commands = append $commands (printf "%s delete statefulset %s --cascade=orphan" $kubectl $name) }}
{{- $commands = append $commands (printf "%s --set-string storage.size=%s,storage.className=%s" (include "trimaran.upgradeCommand" $) $new.size $new.className) }}
{{- fail (printf "storage.size and storage.className cannot be changed in an existing StatefulSet. %s, run these commands with the installed chart as CHART. The pods keep running.\n\n  %s\n" $effect (join "\n  " $commands)) }}
{{- end }}
{{- end }}

{{- if and $hasVolumes $record }}
{{- $hint := "Back up the cluster, and restore it as a new release" }}
{{- if $bootstraps }}
{{- $hint = printf "To start over, uninstall the release and delete the volumes data-%s-N" $name }}
{{- end }}
{{- if ne (hasPrefix "https:" $record.data.TRIMARAN_JOIN) .Values.tls.enabled }}
{{- fail (printf "tls.enabled cannot be changed, because it is part of each member's address. %s" $hint) }}
{{- end }}
{{- if ne $record.data.TRIMARAN_PROTOCOL .Values.protocol }}
{{- fail (printf "protocol cannot be changed from %s. %s" $record.data.TRIMARAN_PROTOCOL $hint) }}
{{- end }}
{{- if and (eq $record.metadata.annotations.auth "true") (not .Values.auth.enabled) }}
{{- fail "auth.enabled cannot be turned off, because the users are stored with the data" }}
{{- end }}
{{- $count := len (splitList "," $record.data.TRIMARAN_JOIN) }}
{{- /* Pods that disagree about the initial members could form separate clusters. */}}
{{- if and $bootstraps (ne (int .Values.replicas) $count) }}
{{- fail (printf "replicas cannot be changed from %d before the cluster has formed. %s" $count $hint) }}
{{- end }}
{{- if and (not $set) (lt (int .Values.replicas) $count) }}
{{- fail (printf "the existing volumes belong to a cluster of %d members. Install with replicas=%d, and then scale down with:\n\n  %s --set replicas=%d\n" $count $count (include "trimaran.upgradeCommand" .) (int .Values.replicas)) }}
{{- end }}
{{- end }}

{{- $generatesCertificate := and .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.issuerRef) }}
{{- if and $hasData $generatesCertificate (ne (int .Values.force.newCA) .Release.Revision) }}
{{- if not (lookup "v1" "Secret" .Release.Namespace (include "trimaran.tlsSecret" .)) }}
{{- fail (printf "the data already exists, but the Secret %s-tls does not. Restore that Secret, or add --set force.newCA=%d to generate a CA that every client will have to be given" $name .Release.Revision) }}
{{- end }}
{{- end }}

{{- if and (include "trimaran.restarts" .) (include "trimaran.isServing" .) (ne (int .Values.force.restart) .Release.Revision) }}
{{- with include "trimaran.unreadyPods" . }}
{{- fail (printf "restarting the members could cost the cluster its quorum, because these pods are not ready:%s. Repair them first, or add --set force.restart=%d if this upgrade is the repair" . $.Release.Revision) }}
{{- end }}
{{- end }}
