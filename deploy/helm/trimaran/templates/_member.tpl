{{/* The pod template of a member. */}}
{{- define "trimaran.memberPod" -}}
{{- $name := include "trimaran.name" . }}
{{- $scheme := include "trimaran.scheme" . }}
{{- $host := printf "$(POD_NAME).%s" (include "trimaran.podDomain" .) -}}
metadata:
  labels:
    {{- include "trimaran.memberLabels" . | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "trimaran.pod" . | nindent 2 }}
  {{- with .Values.affinity }}
  affinity: {{ toJson . }}
  {{- end }}
  topologySpreadConstraints:
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: {{ $.Values.whenUnspreadable }}
      labelSelector:
        matchLabels:
          {{- include "trimaran.memberLabels" $ | nindent 10 }}
    {{- end }}
  containers:
    - name: trimaran
      {{- include "trimaran.container" . | nindent 6 }}
      args:
        - server
        - --name=$(POD_NAME)
        - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
        - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --advertise-client-urls={{ $scheme }}://{{ $host }}:2379
        - --initial-advertise-peer-urls={{ $scheme }}://{{ $host }}:2380
        # The name is fully qualified, so that a wildcard in a search domain cannot match it.
        - --bootstrap-signal={{ $name }}-bootstrap.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}.
        - --quota-backend-bytes={{ .Values.quota }}
        {{- if .Values.tls.enabled }}
        - --cert-file=/etc/trimaran/tls/tls.crt
        - --key-file=/etc/trimaran/tls/tls.key
        - --peer-cert-file=/etc/trimaran/tls/tls.crt
        - --peer-key-file=/etc/trimaran/tls/tls.key
        - --peer-trusted-ca-file=/etc/trimaran/tls/ca.crt
        {{- end }}
        {{- if .Values.auth.enabled }}
        - --root-password-file=/etc/trimaran/root/password
        {{- else }}
        - --open
        {{- end }}
        {{- if not (and .Values.tls.enabled .Values.auth.enabled) }}
        - --insecure
        {{- end }}
        {{- if .Values.encryption.existingSecret }}
        - --encryption-key-file=/etc/trimaran/encryption/master.key
        {{- end }}
        {{- if .Values.apis.zookeeper }}
        - --listen-zookeeper-urls={{ ternary "tls" "tcp" .Values.tls.enabled }}://0.0.0.0:2181
        {{- end }}
        {{- if .Values.apis.consul }}
        - --listen-consul-urls={{ $scheme }}://0.0.0.0:{{ include "trimaran.consulPort" . }}
        {{- if .Values.auth.enabled }}
        - --consul-acl-default-policy=deny
        {{- end }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        # Kubernetes 1.35 and later copy this label from the node. If it is missing, the member has no zone.
        - name: TRIMARAN_ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
      envFrom:
        - configMapRef: {name: {{ $name }}-cluster}
        - configMapRef: {name: {{ $name }}-members}
      ports:
        - {name: etcd, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
        {{- if .Values.apis.zookeeper }}
        - {name: zookeeper, containerPort: 2181}
        {{- end }}
        {{- if .Values.apis.consul }}
        - {name: consul, containerPort: {{ include "trimaran.consulPort" . }}}
        {{- end }}
      # Allow ten minutes to find the cluster or load the data.
      startupProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 2
        failureThreshold: 300
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 5
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/trimaran}
        {{- if .Values.tls.enabled }}
        - {name: tls, mountPath: /etc/trimaran/tls, readOnly: true}
        {{- end }}
        {{- if .Values.auth.enabled }}
        - {name: root, mountPath: /etc/trimaran/root, readOnly: true}
        {{- end }}
        {{- if .Values.encryption.existingSecret }}
        - {name: encryption, mountPath: /etc/trimaran/encryption, readOnly: true}
        {{- end }}
  volumes:
    {{- if .Values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ include "trimaran.tlsSecret" . | quote }}, defaultMode: 0440}
    {{- end }}
    {{- if .Values.auth.enabled }}
    - name: root
      secret: {secretName: {{ include "trimaran.passwordSecret" . | quote }}, defaultMode: 0440}
    {{- end }}
    {{- with .Values.encryption.existingSecret }}
    - name: encryption
      secret: {secretName: {{ . | quote }}, defaultMode: 0440}
    {{- end }}
{{- end }}
