# packaging/kubernetes.yaml of version 0.1.0 at 6621e0e, without its comments.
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
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rondo
spec:
  podSelector: { matchLabels: { app: rondo } }
  ingress:
    - from: [{ podSelector: { matchLabels: { app: rondo } } }]
    - from: [{ podSelector: { matchLabels: { rondo-client: "true" } } }]
      ports: [{ port: clients }, { port: http }]
    - from: [{ namespaceSelector: {}, podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } } }]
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rondo
spec:
  serviceName: rondo
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: rondo } }
  template:
    metadata:
      labels: { app: rondo }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "7602" }
    spec:
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 7600
        runAsGroup: 7600
        fsGroup: 7600
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: Localhost, localhostProfile: rondo.json }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: rondo } } }
      containers:
        - name: rondo
          image: rondo:0.1.0
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: CORES, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
          args:
            - serve
            - --data=/var/lib/rondo/node
            - --name=$(POD)
            - --join=rondo-0.rondo:7601,rondo-1.rondo:7601,rondo-2.rondo:7601
            - --peer-listen=0.0.0.0:7601
            - --peer-advertise=$(POD).rondo:7601
            - --listen=0.0.0.0:7600
            - --advertise=$(POD).rondo.$(NAMESPACE).svc:7600
            - --admin-listen=0.0.0.0:7602
            - --http-listen=0.0.0.0:7603
            - --http-hosts=rondo,rondo.$(NAMESPACE).svc,$(POD).rondo,$(POD).rondo.$(NAMESPACE).svc
            - --insecure-no-auth
            - --shards=$(CORES)
          ports:
            - { name: clients, containerPort: 7600 }
            - { name: peers, containerPort: 7601 }
            - { name: admin, containerPort: 7602 }
            - { name: http, containerPort: 7603 }
          livenessProbe:
            httpGet: { path: /health/live, port: admin }
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /health/in-sync, port: admin }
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
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
