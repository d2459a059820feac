{{- /*
Generated Secrets belong with the data, so they are kept on uninstall like the volumes, and are never regenerated while
they exist.
*/}}
{{- $name := include "trimaran.name" . }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace (include "trimaran.passwordSecret" .) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "trimaran.passwordSecret" . }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $existing | quote }}
{{- end }}

{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
{{- $names := include "trimaran.certificateNames" . | fromJsonArray }}
---
{{- if .Values.tls.issuerRef }}
# Members reload the certificate when cert-manager renews it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  secretName: {{ include "trimaran.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ $name }}
  dnsNames: {{ toJson $names }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, key encipherment, server auth, client auth]
{{- else }}
{{- $data := (lookup "v1" "Secret" .Release.Namespace (include "trimaran.tlsSecret" .)).data }}
{{- if not $data }}
{{- /* The CA's key is discarded, so that nobody can use it to issue another certificate. */}}
{{- $ca := genCA (printf "%s CA" $name) 3650 }}
{{- $certificate := genSignedCert $name (list "127.0.0.1") $names 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ include "trimaran.tlsSecret" . }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data: {{ toJson $data }}
{{- end }}
{{- end }}
