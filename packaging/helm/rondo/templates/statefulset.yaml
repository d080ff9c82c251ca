{{- $name := include "rondo.name" . }}
{{- $cores := int .Values.cores }}
{{- $memory := .Values.memory | default (printf "%dGi" $cores) }}
{{- $hasRacks := and .Values.zones.count .Values.zones.racks }}
{{- $hasSettings := or .Values.settings .Values.tls.secretName }}
{{- $backupAccess := include "rondo.backupAccess" . }}
{{- /* `rondo cluster init` makes members of the nodes in `join`, which takes at most 64. */}}
{{- $seeds := list }}
{{- range until (min .Values.replicas 64 | int) }}
  {{- $seeds = append $seeds (printf "%s-%d.%s:7601" $name . $name) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{ include "rondo.metadata" (list . "") }}
  labels: { app.kubernetes.io/name: rondo }
spec:
  serviceName: {{ toYaml $name }}
  # Further pods join through those that --join names, and get keys by `rondo cluster add`. Keep the current number here, and lower
  # it only as docs/kubernetes.md, "Change the number of nodes", says. kubernetes-guard.yaml enforces that.
  replicas: {{ int .Values.replicas }}
  # No node waits for another one to start, and one that has lost its disk needs the others.
  podManagementPolicy: Parallel
  # After a change the pods stay as they are until they are deleted, one at a time and only while `rondo status` says that all is well:
  # docs/kubernetes.md, "Upgrade", has the loop. A RollingUpdate would go on while another node is down.
  updateStrategy: { type: OnDelete }
  selector: { matchLabels: {{ include "rondo.selector" . }} }
  template:
    metadata:
      labels: {{ include "rondo.selector" . }}
      {{- if or .Values.monitoring.annotations $backupAccess }}
      annotations:
        {{- if .Values.monitoring.annotations }}
        # Prometheus needs the CA file and a user with the right --monitor, too: docs/secure.md, "Log in".
        prometheus.io/scrape: "true"
        prometheus.io/port: "7602"
        prometheus.io/scheme: https
        {{- end }}
        {{- with $backupAccess }}
        rondo/backup-access: {{ quote . }}
        {{- end }}
      {{- end }}
    spec:
      # unready-seconds (10), drain-seconds (20), and then what is left to be made durable.
      terminationGracePeriodSeconds: 70
      {{- include "rondo.admission" . }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ toYaml . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7600
        runAsGroup: 7600
        fsGroup: 7600
        fsGroupChangePolicy: OnRootMismatch
        {{- with .Values.seccompProfile }}
        seccompProfile: { type: Localhost, localhostProfile: {{ quote . }} }
        {{- else }}
        # Where this profile forbids io_uring, threads read the disk. docs/install.md, "io_uring", has the cheaper way.
        seccompProfile: { type: RuntimeDefault }
        {{- end }}
      {{- if .Values.oneNodePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: {{ include "rondo.selector" . }} } }
      {{- end }}
      {{- with .Values.zones.count }}
      # A volume keeps its pod in its first zone, so a pod waits rather than start in the wrong one.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          minDomains: {{ int . }}
          whenUnsatisfiable: DoNotSchedule
          labelSelector: { matchLabels: {{ include "rondo.selector" $ }} }
      {{- end }}
      containers:
        - name: rondo
          image: {{ toYaml .Values.image }}
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            {{- if $hasRacks }}
            # Kubernetes 1.35 copies this label from the machine. For earlier versions see docs/kubernetes.md, "Zones".
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            {{- end }}
            - { name: CORES, valueFrom: { resourceFieldRef: { resource: limits.cpu } } }
            - { name: RONDO_CLUSTER_KEY_FILE, value: /run/secrets/rondo/cluster.key }
            # For commands in the pod, which need no login here.
            - { name: RONDO_ADMIN, value: /var/lib/rondo/node/admin.sock }
          {{- with .Values.backups.credentialsSecret }}
          envFrom: [{ secretRef: { name: {{ toYaml . }} } }]
          {{- end }}
          args:
            - serve
            {{- if $hasSettings }}
            - --config=/etc/rondo/settings/rondo.toml
            {{- end }}
            - --data=/var/lib/rondo/node
            - --name=$(POD)
            {{- if $hasRacks }}
            - --rack=$(ZONE)
            {{- end }}
            - --join={{ join "," $seeds }}
            - --peer-listen=[::]:7601
            - --peer-advertise=$(POD).{{ $name }}:7601
            # [::] serves IPv4 and IPv6.
            - --listen=[::]:7600
            - --advertise=$(POD).{{ $name }}.$(NAMESPACE).svc:7600
            - --admin-listen=[::]:7602
            - --http-listen=[::]:7603
            - --redis-listen=[::]:6379
            # The names that HTTP requests may use: the services and this pod, each as short and as long as Kubernetes resolves it. The
            # longest ends with the DNS domain of the Kubernetes cluster.
            {{- range list (print $name "-client") $name (print "$(POD)." $name) }}
            - --http-hosts={{ . }},{{ . }}.$(NAMESPACE),{{ . }}.$(NAMESPACE).svc,{{ . }}.$(NAMESPACE).svc.{{ $.Values.clusterDomain }}
            {{- end }}
            {{- with .Values.tls.extraHosts }}
            - --http-hosts={{ join "," . }}
            {{- end }}
            # An open cluster that gets these settings needs one more line until it is closed (docs/secure.md), or its clients are refused:
            #   --insecure-no-auth
            - --shards=$(CORES)
            # A pod gets its signal before every machine and ingress has taken it out of the service. It serves until they have.
            - --unready-seconds=10
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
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
            requests: { cpu: {{ .Values.cpuRequest | default $cores | quote }}, memory: {{ $memory }} }
            limits: { cpu: {{ quote $cores }}, memory: {{ $memory }} }
          {{- include "rondo.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/rondo }
            - { name: cluster-key, mountPath: /run/secrets/rondo, readOnly: true }
            {{- if $hasSettings }}
            - { name: settings, mountPath: /etc/rondo/settings, readOnly: true }
            {{- end }}
            {{- if .Values.tls.secretName }}
            - { name: tls, mountPath: /run/secrets/rondo-tls, readOnly: true }
            {{- end }}
            {{- if .Values.backups.volumeClaim }}
            - { name: backups, mountPath: /backups }
            {{- end }}
      volumes:
        # Readable by the group 7600 (fsGroup).
        - name: cluster-key
          secret: { secretName: {{ include "rondo.keySecret" . | toYaml }}, defaultMode: 0440 }
        {{- if $hasSettings }}
        - name: settings
          configMap: { name: {{ toYaml $name }} }
        {{- end }}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: { secretName: {{ toYaml . }}, defaultMode: 0440 }
        {{- end }}
        {{- with .Values.backups.volumeClaim }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ toYaml . }} }
        {{- end }}
  volumeClaimTemplates:
    {{- /* Kubernetes refuses every change below, so a label with a version would prevent all upgrades. */}}
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toYaml . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
