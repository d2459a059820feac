{{/* The name of the StatefulSet and the client Service, and the prefix of all other names. */}}
{{- define "trimaran.name" -}}
{{- if contains "trimaran" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-trimaran{{ end }}
{{- end }}

{{/* The labels that identify everything in this release. */}}
{{- define "trimaran.releaseLabels" -}}
app.kubernetes.io/name: trimaran
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels that select the members, and not the pods of Jobs. */}}
{{- define "trimaran.memberLabels" -}}
{{ include "trimaran.releaseLabels" . }}
app.kubernetes.io/component: member
{{- end }}

{{- define "trimaran.labels" -}}
{{ include "trimaran.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/*
The command that upgrades this release and keeps its values. Without a flag, Helm resets all values as soon as one is
set. `--reuse-values` would also keep the old chart's defaults, and ignore those of a newer chart.
*/}}
{{- define "trimaran.upgradeCommand" -}}
helm upgrade {{ .Release.Name }} CHART --namespace {{ .Release.Namespace }} --reset-then-reuse-values
{{- end }}

{{- define "trimaran.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "trimaran.consulPort" -}}
{{ ternary 8501 8500 .Values.tls.enabled }}
{{- end }}

{{/* The domain that contains each pod's DNS name. */}}
{{- define "trimaran.podDomain" -}}
{{ include "trimaran.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The names of the pods, separated by commas. Each member is named after its pod. */}}
{{- define "trimaran.members" -}}
{{- range $index := until (int .Values.replicas) }}{{ if $index }},{{ end }}{{ include "trimaran.name" $ }}-{{ $index }}{{ end }}
{{- end }}

{{/* The client URLs of all pods. Unlike the client Service, they also reach pods that are not ready. */}}
{{- define "trimaran.endpoints" -}}
{{- range $index, $member := splitList "," (include "trimaran.members" .) }}
{{- if $index }},{{ end }}{{ include "trimaran.scheme" $ }}://{{ $member }}.{{ include "trimaran.podDomain" $ }}:2379
{{- end }}
{{- end }}

{{/* The DNS names that the certificate must cover, as a JSON list. */}}
{{- define "trimaran.certificateNames" -}}
{{- $name := include "trimaran.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- $pods := printf "*.%s" (include "trimaran.podDomain" .) }}
{{- $names := list $name (printf "%s.%s" $name .Release.Namespace) "localhost" }}
{{- range list $service $pods }}
{{- $names = concat $names (list . (printf "%s.%s" . $.Values.clusterDomain)) }}
{{- end }}
{{- concat $names .Values.tls.extraNames | toJson }}
{{- end }}

{{- define "trimaran.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "trimaran.name" .)) }}
{{- end }}

{{- define "trimaran.passwordSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-root" (include "trimaran.name" .)) }}
{{- end }}

{{/* Pod settings that are shared by the members and all Jobs. They meet the `restricted` Pod Security Standard. */}}
{{- define "trimaran.pod" -}}
automountServiceAccountToken: false
# Service link variables could start with TRIMARAN_ and be mistaken for settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Container settings that are shared by the members and all Jobs. */}}
{{- define "trimaran.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/*
The metadata and spec of a pod that runs one command against the cluster as root. Takes a dictionary:
  root       the top-level context
  component  the value of the component label
  args       the command's arguments
  claim      optionally, a PersistentVolumeClaim to mount at /backups
  configMaps optionally, ConfigMaps whose keys `args` can use as $(CHART_KEY); the last one that has a key wins
*/}}
{{- define "trimaran.commandPod" -}}
{{- $values := .root.Values }}
{{- /* The scale-down hook often has nothing to do, and must not wait for a Secret that the same sync would create. */}}
{{- $optional := ternary ", optional: true" "" (eq .component "scale-down") -}}
metadata:
  labels:
    {{- include "trimaran.releaseLabels" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .component }}
spec:
  {{- include "trimaran.pod" .root | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: trimaran
      {{- include "trimaran.container" .root | nindent 6 }}
      args: {{ toJson .args }}
      {{- with .configMaps }}
      envFrom:
        {{- range . }}
        - {prefix: CHART_, configMapRef: {name: {{ . }}, optional: true}}
        {{- end }}
      {{- end }}
      env:
        - {name: TRIMARAN_ENDPOINTS, value: {{ include "trimaran.endpoints" .root | quote }}}
        {{- if $values.tls.enabled }}
        - {name: TRIMARAN_CACERT, value: /etc/trimaran/tls/ca.crt}
        {{- end }}
        {{- if $values.auth.enabled }}
        - {name: TRIMARAN_USER, value: root}
        - name: TRIMARAN_PASSWORD
          valueFrom:
            secretKeyRef: {name: {{ include "trimaran.passwordSecret" .root | quote }}, key: password{{ $optional }}}
        {{- end }}
      {{- if .claim }}
      # Verifying a backup takes about as much memory as a member needs for the data.
      resources: {{ toJson $values.resources }}
      {{- else }}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 256Mi}
      {{- end }}
      volumeMounts:
        {{- if $values.tls.enabled }}
        - {name: tls, mountPath: /etc/trimaran/tls, readOnly: true}
        {{- end }}
        {{- if .claim }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- if $values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ include "trimaran.tlsSecret" .root | quote }}, items: [{key: ca.crt, path: ca.crt}]{{ $optional }}}
    {{- end }}
    {{- with .claim }}
    - name: backups
      persistentVolumeClaim: {claimName: {{ . | quote }}}
    {{- end }}
{{- end }}

{{- define "trimaran.claimSpec" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests: {storage: {{ .Values.storage.size | quote }}}
{{- end }}

{{/* A Kubernetes quantity as a number of bytes. The API server rewrites quantities, for example 1.5Gi as 1536Mi. */}}
{{- define "trimaran.bytes" -}}
{{- $units := dict "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- mulf (trimSuffix $unit .) (get $units $unit | default 1) | ceil | int64 }}
{{- end }}
