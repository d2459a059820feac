{{- if include "trimaran.restores" . }}
{{- $name := include "trimaran.name" . -}}
# Restores the backup as a cluster of one member, on the volume that the first pod will use. The other pods then join
# it. This is a hook rather than an init container, so that a pod that later loses its volume cannot restore again.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels:
    {{- include "trimaran.memberLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
    # The default policy would delete an existing volume with this name.
    helm.sh/hook-delete-policy: hook-failed
    # Argo CD treats every sync as an installation, and would delete this volume when the second restore fails.
    argocd.argoproj.io/hook: Skip
spec:
  {{- include "trimaran.claimSpec" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    # A failed pod would keep the volume from being deleted for the next attempt. Helm prints its log instead.
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-output-log-policy: hook-failed
    argocd.argoproj.io/hook: Skip
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "trimaran.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: restore
    spec:
      {{- include "trimaran.pod" . | nindent 6 }}
      restartPolicy: Never
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      containers:
        - name: trimaran
          {{- include "trimaran.container" . | nindent 10 }}
          args:
            - recover
            - cluster
            - {{ printf "/backups/%s" .Values.restore.file | quote }}
            - --data-dir=/var/lib/trimaran/data
            - --name={{ $name }}-0
            - --initial-cluster={{ $name }}-0={{ include "trimaran.scheme" . }}://{{ $name }}-0.{{ include "trimaran.podDomain" . }}:2380
            - --protocol={{ .Values.protocol }}
            {{- if .Values.encryption.existingSecret }}
            - --encryption-key-file=/etc/trimaran/encryption/master.key
            {{- end }}
            {{- if .Values.restore.identitySecret }}
            - --identity=/etc/trimaran/identity/key.txt
            {{- end }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/trimaran}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- if .Values.encryption.existingSecret }}
            - {name: encryption, mountPath: /etc/trimaran/encryption, readOnly: true}
            {{- end }}
            {{- if .Values.restore.identitySecret }}
            - {name: identity, mountPath: /etc/trimaran/identity, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backups
          persistentVolumeClaim: {claimName: {{ .Values.restore.existingClaim | quote }}, readOnly: true}
        {{- with .Values.restore.identitySecret }}
        - name: identity
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.encryption.existingSecret }}
        - name: encryption
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
{{- end }}
