{{- $name := include "trimaran.name" . }}
{{- $ports := list }}
{{- if .Values.apis.etcd }}
{{- $ports = append $ports (dict "name" "etcd" "port" 2379) }}
{{- end }}
{{- if .Values.apis.zookeeper }}
{{- $ports = append $ports (dict "name" "zookeeper" "port" 2181) }}
{{- end }}
{{- if .Values.apis.consul }}
{{- $ports = append $ports (dict "name" "consul" "port" (int (include "trimaran.consulPort" .))) }}
{{- end -}}
# The Service for clients, which only routes to ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "trimaran.memberLabels" . | nindent 4 }}
  ports: {{ toJson $ports }}
---
# Gives each pod a DNS name. Pods are published before they are ready, since they need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "trimaran.memberLabels" . | nindent 4 }}
  ports:
    - {name: etcd, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "trimaran.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "trimaran.memberLabels" . | nindent 6 }}
  ingress:
    # The members and the chart's Jobs.
    - from:
        - podSelector:
            matchLabels:
              {{- include "trimaran.releaseLabels" . | nindent 14 }}
    - ports:
        {{- range $ports }}
        - port: {{ .port }}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
    # Metrics and probes.
    - ports:
        - port: 2381
{{- end }}
