{{- $name := include "trimaran.name" . }}
{{- $labels := merge (include "trimaran.labels" . | fromYaml) .Values.monitoring.labels }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  # This Service includes the pods that are not ready.
  selector:
    matchLabels:
      {{- include "trimaran.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: metrics
      relabelings:
        # The alerts expect one job per cluster, with "trimaran" in its name.
        - {action: replace, targetLabel: job, replacement: "{{ .Release.Namespace }}/{{ $name }}"}
        # A pod's address changes when it restarts, but its name does not.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  {{- .Files.Get "files/alerts.yml" | nindent 2 }}
{{- end }}
