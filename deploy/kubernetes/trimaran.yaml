# A cluster of three pods. Its first start also needs the Job in first-start.yaml. See docs/start/install.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: trimaran
# Flags of `trimaran server`, as variables.
data:
  TRIMARAN_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  TRIMARAN_LISTEN_PEER_URLS: http://0.0.0.0:2380
  TRIMARAN_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  # A pod without data joins the cluster. Only while the Job of first-start.yaml runs may the first three create it.
  TRIMARAN_JOIN: trimaran:2379
  TRIMARAN_INITIAL_CLUSTER: "trimaran-0=http://trimaran-0.trimaran-peers:2380,\
    trimaran-1=http://trimaran-1.trimaran-peers:2380,\
    trimaran-2=http://trimaran-2.trimaran-peers:2380"
  # No TLS: only the NetworkPolicy below restricts access.
  TRIMARAN_INSECURE: "true"
  # The memory and the volume of a pod must grow with it: see docs/guides/sizing.md.
  TRIMARAN_QUOTA_BACKEND_BYTES: "536870912"
---
# For clients: the pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: trimaran
spec:
  selector: {app.kubernetes.io/name: trimaran}
  ports:
    - {name: client, port: 2379}
---
# Gives each pod a DNS name. Pods must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  name: trimaran-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: trimaran}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: trimaran
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: trimaran}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: trimaran}
    - from:
        - podSelector:
            matchLabels: {trimaran-client: "true"}
      ports: [{port: 2379}, {port: 2381}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: trimaran
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: trimaran}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: trimaran
spec:
  replicas: 3
  serviceName: trimaran-peers
  # No pod is ready without a quorum, so none can wait for another. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: trimaran}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trimaran}
    spec:
      automountServiceAccountToken: false
      # The variables that describe the Services would begin with TRIMARAN_, as settings do.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: trimaran}
      containers:
        - name: trimaran
          image: localhost/trimaran:0.2.0
          args:
            - server
            - --name=$(POD)
            - --advertise-client-urls=http://$(POD).trimaran-peers.$(NAMESPACE).svc:2379
            - --initial-advertise-peer-urls=http://$(POD).trimaran-peers:2380
            # An absolute name, which no wildcard in a search domain can match. Change it if your cluster has another domain.
            - --bootstrap-signal=trimaran-first-start.$(NAMESPACE).svc.cluster.local.
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          envFrom:
            - configMapRef: {name: trimaran}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Ten minutes to join, or to read the data.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
          resources:
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/trimaran}
  # Volumes outlive their pods, so scaling down by mistake loses no data.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
