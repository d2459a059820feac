# A three-pod cluster. Bootstrapping it also requires the Job in first-start.yaml. See docs/start/install.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: trimaran
# Flags for `trimaran server`, as environment variables.
data:
  TRIMARAN_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  TRIMARAN_LISTEN_PEER_URLS: http://0.0.0.0:2380
  TRIMARAN_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  # A pod with no data joins the cluster. The first three may only bootstrap it while the first-start Job is running.
  TRIMARAN_JOIN: trimaran:2379
  TRIMARAN_INITIAL_CLUSTER: "trimaran-0=http://trimaran-0.trimaran-peers:2380,\
    trimaran-1=http://trimaran-1.trimaran-peers:2380,\
    trimaran-2=http://trimaran-2.trimaran-peers:2380"
  # TLS is disabled, so access is only restricted by the NetworkPolicy below.
  TRIMARAN_INSECURE: "true"
  # If you raise the quota, also increase the pods' memory and volume size. See docs/guides/sizing.md.
  TRIMARAN_QUOTA_BACKEND_BYTES: "536870912"
---
# The Service for clients, which only routes to ready pods.
apiVersion: v1
kind: Service
metadata:
  name: trimaran
spec:
  selector: {app.kubernetes.io/name: trimaran}
  ports:
    - {name: client, port: 2379}
---
# Gives each pod a DNS name. Pods are published before they are ready, since they need each other to become ready.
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
  # Start pods in parallel, since none is ready without a quorum. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: trimaran}
  template:
    metadata:
      labels: {app.kubernetes.io/name: trimaran}
    spec:
      automountServiceAccountToken: false
      # Service link variables would start with TRIMARAN_ and be mistaken for settings.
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
            # Fully qualified, so that wildcards in search domains cannot match it. Adjust this if your cluster domain
            # differs.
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
          # Allow ten minutes to join the cluster or load the data.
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
  # Volumes outlive their pods, so accidentally scaling down does not lose data.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
