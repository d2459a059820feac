{{- with .Values.backup.existingClaim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "trimaran.name" $ }}-backup
  labels:
    {{- include "trimaran.labels" $ | nindent 4 }}
spec:
  schedule: {{ $.Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A backup that hangs would otherwise prevent all later ones.
      activeDeadlineSeconds: 3600
      template:
        {{- $args := list "snapshot" "schedule" "/backups" (printf "--keep=%d" (int $.Values.backup.keep)) }}
        {{- range $.Values.backup.recipients }}
        {{- $args = append $args (printf "--encrypt-to=%s" .) }}
        {{- end }}
        {{- if $.Values.backup.allowPlaintext }}
        {{- $args = append $args "--allow-plaintext" }}
        {{- else if and $.Values.encryption.existingSecret (not $.Values.backup.recipients) }}
        {{- fail "the volumes are encrypted, so set backup.recipients to encrypt the backups too, or set backup.allowPlaintext=true" }}
        {{- end }}
        {{- include "trimaran.commandPod" (dict "root" $ "component" "backup" "args" $args "claim" .) | nindent 8 }}
{{- end }}
