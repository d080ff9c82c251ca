# packaging/kubernetes.yaml of version 0.6.0, without its comments.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rondo
spec:
  podSelector: { matchLabels: { app: rondo } }
  ingress:
    - from: [{ podSelector: { matchLabels: { app: rondo } } }]
    - from: [{ podSelector: { matchLabels: { rondo-client: "true" } } }]
      ports: [{ port: clients }, { port: http }, { port: redis }]
    - from: [{"namespaceSelector":{},"podSelector":{"matchLabels":{"app.kubernetes.io/name":"prometheus"}}}]
      ports: [{ port: admin }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rondo
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: rondo } }
---
apiVersion: v1
kind: Service
metadata:
  name: rondo-client
spec:
  selector: { app: rondo }
  ports:
    - { name: clients, port: 7600 }
    - { name: http, port: 7603 }
    - { name: redis, port: 6379 }
---
apiVersion: v1
kind: Service
metadata:
  name: rondo
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: rondo }
  ports:
    - { name: clients, port: 7600 }
    - { name: peers, port: 7601 }
    - { name: admin, port: 7602 }
    - { name: http, port: 7603 }
    - { name: redis, port: 6379 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rondo
  labels: { app.kubernetes.io/name: rondo }
spec:
  serviceName: rondo
  replicas: 3
  podManagementPolicy: Parallel
  updateStrategy: { type: OnDelete }
  selector: { matchLabels: { app: rondo } }
  template:
    metadata:
      labels: { app: rondo }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7602"
        prometheus.io/scheme: https
    spec:
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 7600
        runAsGroup: 7600
        fsGroup: 7600
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: rondo } } }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: { app: rondo } }
      containers:
        - name: rondo
          image: rondo:0.6.0
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: CORES, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
            - { name: RONDO_CLUSTER_KEY_FILE, value: /run/secrets/rondo/cluster.key }
            - { name: RONDO_ADMIN, value: /var/lib/rondo/node/admin.sock }
          args:
            - serve
            - --data=/var/lib/rondo/node
            - --name=$(POD)
            - --rack=$(ZONE)
            - --join=rondo-0.rondo:7601,rondo-1.rondo:7601,rondo-2.rondo:7601
            - --peer-listen=[::]:7601
            - --peer-advertise=$(POD).rondo:7601
            - --listen=[::]:7600
            - --advertise=$(POD).rondo.$(NAMESPACE).svc:7600
            - --admin-listen=[::]:7602
            - --http-listen=[::]:7603
            - --redis-listen=[::]:6379
            - --http-hosts=rondo-client,rondo-client.$(NAMESPACE),rondo-client.$(NAMESPACE).svc,rondo-client.$(NAMESPACE).svc.cluster.local
            - --http-hosts=rondo,rondo.$(NAMESPACE),rondo.$(NAMESPACE).svc,rondo.$(NAMESPACE).svc.cluster.local
            - --http-hosts=$(POD).rondo,$(POD).rondo.$(NAMESPACE),$(POD).rondo.$(NAMESPACE).svc,$(POD).rondo.$(NAMESPACE).svc.cluster.local
            - --shards=$(CORES)
            - --unready-seconds=10
          ports:
            - { name: clients, containerPort: 7600 }
            - { name: peers, containerPort: 7601 }
            - { name: admin, containerPort: 7602 }
            - { name: http, containerPort: 7603 }
            - { name: redis, containerPort: 6379 }
          startupProbe:
            httpGet: { path: /health/in-sync, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2147483647
          readinessProbe:
            httpGet: { path: /health/ready, port: admin }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health/live, port: admin }
            timeoutSeconds: 5
          resources:
            requests: { cpu: "2", memory: 2Gi }
            limits: { cpu: "2", memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/rondo }
            - { name: cluster-key, mountPath: /run/secrets/rondo, readOnly: true }
      volumes:
        - name: cluster-key
          secret: { secretName: rondo, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
