{{- /*
Generated Secrets belong with the data. They are hooks that are only rendered if the Secret is missing, so neither an
upgrade, a rollback nor an uninstall ever changes them.
*/}}
{{- define "trimaran.generatedSecret" -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .name }}
  labels:
    {{- include "trimaran.labels" .root | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    # The default policy would delete an existing Secret with this name.
    helm.sh/hook-delete-policy: hook-failed
stringData: {{ toJson .data }}
{{- end }}

{{- $name := include "trimaran.name" . }}
{{- $password := include "trimaran.passwordSecret" . }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $password)) }}
---
{{ include "trimaran.generatedSecret" (dict "root" . "name" $password "data" (dict "password" (randAlphaNum 32))) }}
{{- end }}

{{- $tls := include "trimaran.tlsSecret" . }}
{{- $names := include "trimaran.certificateNames" . | fromJsonArray }}
{{- if .Values.tls.issuerRef }}
---
# Members reload the certificate when cert-manager renews it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  secretName: {{ $tls }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ $name }}
  dnsNames: {{ toJson $names }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, key encipherment, server auth, client auth]
{{- else if and .Values.tls.enabled (not .Values.tls.existingSecret) (not (lookup "v1" "Secret" .Release.Namespace $tls)) }}
{{- /* The CA's key is discarded, so that nobody can use it to issue another certificate. */}}
{{- $ca := genCA (printf "%s CA" $name) 3650 }}
{{- $certificate := genSignedCert $name (list "127.0.0.1") $names 3650 $ca }}
{{- $data := dict "ca.crt" $ca.Cert "tls.crt" $certificate.Cert "tls.key" $certificate.Key }}
---
{{ include "trimaran.generatedSecret" (dict "root" . "name" $tls "data" $data) }}
{{- end }}
