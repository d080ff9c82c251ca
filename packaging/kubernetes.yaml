# Generated from the chart in helm/rondo by helm/print-manifest. In the repository, change the chart; in your copy, change what you need.
#
# Three nodes as a StatefulSet, each on a machine and in a zone of its own. docs/kubernetes.md says what it needs. First the cluster key:
#   (umask 077; openssl rand -hex 32 > cluster.key)
#   kubectl create secret generic rondo --from-file=cluster.key
# Once, when all pods run:
#   kubectl exec rondo-0 -- rondo cluster init
#   kubectl exec rondo-0 -- rondo user create shop --write '*'      # prints the password
#   kubectl exec rondo-0 -- rondo cluster ca > ca.pem               # for clients
#
# REST is at https://rondo-client:7603, and Redis at rondo-client:6379. rondo's clients begin at rondo-client:7600, and learn of all nodes.
---
# Admits only the pods that it names, where the network enforces it.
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
    # For the nodes of a standby or a primary at another site: docs/kubernetes.md, "A standby".
    # - from: [{ ipBlock: { cidr: 10.1.0.0/16 } }]
    #   ports: [{ port: clients }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rondo
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: rondo } }
---
# Clients log in over TLS. Only ready nodes are behind this service.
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
# Gives each node a name. Nodes find each other, and clients find each of them, also while they catch up.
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
  # Further pods join through those that --join names, and get keys by `rondo cluster add`. Keep the current number here, and lower
  # it only as docs/kubernetes.md, "Change the number of nodes", says. kubernetes-guard.yaml enforces that.
  replicas: 3
  # No node waits for another one to start, and one that has lost its disk needs the others.
  podManagementPolicy: Parallel
  # After a change the pods stay as they are until they are deleted, one at a time and only while `rondo status` says that all is well:
  # docs/kubernetes.md, "Upgrade", has the loop. A RollingUpdate would go on while another node is down.
  updateStrategy: { type: OnDelete }
  selector: { matchLabels: { app: rondo } }
  template:
    metadata:
      labels: { app: rondo }
      annotations:
        # Prometheus needs the CA file and a user with the right --monitor, too: docs/secure.md, "Log in".
        prometheus.io/scrape: "true"
        prometheus.io/port: "7602"
        prometheus.io/scheme: https
    spec:
      # unready-seconds (10), drain-seconds (20), and then what is left to be made durable.
      terminationGracePeriodSeconds: 70
      securityContext:
        runAsNonRoot: true
        runAsUser: 7600
        runAsGroup: 7600
        fsGroup: 7600
        fsGroupChangePolicy: OnRootMismatch
        # Where this profile forbids io_uring, threads read the disk. docs/install.md, "io_uring", has the cheaper way.
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: rondo } } }
      # A volume keeps its pod in its first zone, so a pod waits rather than start in the wrong one.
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
            # Kubernetes 1.35 copies this label from the machine. For earlier versions see docs/kubernetes.md, "Zones".
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: CORES, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
            - { name: RONDO_CLUSTER_KEY_FILE, value: /run/secrets/rondo/cluster.key }
            # For commands in the pod, which need no login here.
            - { name: RONDO_ADMIN, value: /var/lib/rondo/node/admin.sock }
          args:
            - serve
            - --data=/var/lib/rondo/node
            - --name=$(POD)
            - --rack=$(ZONE)
            - --join=rondo-0.rondo:7601,rondo-1.rondo:7601,rondo-2.rondo:7601
            - --peer-listen=[::]:7601
            - --peer-advertise=$(POD).rondo:7601
            # [::] serves IPv4 and IPv6.
            - --listen=[::]:7600
            - --advertise=$(POD).rondo.$(NAMESPACE).svc:7600
            - --admin-listen=[::]:7602
            - --http-listen=[::]:7603
            - --redis-listen=[::]:6379
            # The names that HTTP requests may use: the services and this pod, each as short and as long as Kubernetes resolves it. The
            # longest ends with the DNS domain of the Kubernetes cluster.
            - --http-hosts=rondo-client,rondo-client.$(NAMESPACE),rondo-client.$(NAMESPACE).svc,rondo-client.$(NAMESPACE).svc.cluster.local
            - --http-hosts=rondo,rondo.$(NAMESPACE),rondo.$(NAMESPACE).svc,rondo.$(NAMESPACE).svc.cluster.local
            - --http-hosts=$(POD).rondo,$(POD).rondo.$(NAMESPACE),$(POD).rondo.$(NAMESPACE).svc,$(POD).rondo.$(NAMESPACE).svc.cluster.local
            # An open cluster that gets these settings needs one more line until it is closed (docs/secure.md), or its clients are refused:
            #   --insecure-no-auth
            - --shards=$(CORES)
            # A pod gets its signal before every machine and ingress has taken it out of the service. It serves until they have.
            - --unready-seconds=10
          ports:
            - { name: clients, containerPort: 7600 }
            - { name: peers, containerPort: 7601 }
            - { name: admin, containerPort: 7602 }
            - { name: http, containerPort: 7603 }
            - { name: redis, containerPort: 6379 }
          # Probes need no login. A pod is not ready until it is in sync for the first time, however long that takes. So a drain
          # takes the next node only when nothing is missing in this one.
          startupProbe:
            httpGet: { path: /health/in-sync, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2147483647
          # From then on it is ready while it takes requests. It is out of sync whenever another node has been away, and goes on answering.
          readinessProbe:
            httpGet: { path: /health/ready, port: admin }
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health/live, port: admin }
            timeoutSeconds: 5
          # The CPU limit must be a whole number: it becomes --shards.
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
        # Readable by the group 7600 (fsGroup).
        - name: cluster-key
          secret: { secretName: rondo, defaultMode: 0440 }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
