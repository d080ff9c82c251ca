# Four load generators as an indexed Job, for the cluster of kubernetes.yaml. docs/loadgen-machines.md has the steps. First the login:
#   kubectl create secret generic rondo-loadgen --from-file=ca.pem --from-literal=user=shop --from-literal=password=PASSWORD
#
# Results, records and the progress of a load outlive the pods on this volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: rondo-loadgen
spec:
  accessModes: [ReadWriteMany]
  resources: { requests: { storage: 50Gi } }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: rondo-loadgen
spec:
  completionMode: Indexed
  # Both are the N of --part.
  completions: 4
  parallelism: 4
  # A part that fails does not stop the others, and is not repeated: a second try of a run would replace its result. A load
  # continues when the Job is created again.
  backoffLimitPerIndex: 0
  template:
    metadata:
      labels: { app: rondo-loadgen, rondo-client: "true" }
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7600
        runAsGroup: 7600
        fsGroup: 7600
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: rondo } } }
      containers:
        - name: loadgen
          image: rondo:0.6.0
          command: [rondo-loadgen]
          args:
            - load
            - --keys=1000000
            - --threads=2
            - --part=$(INDEX)/4
            - --resume=/results/load-$(INDEX).progress
            - --json=/results/load-$(INDEX).json
          env:
            - name: INDEX
              valueFrom: { fieldRef: { fieldPath: "metadata.annotations['batch.kubernetes.io/job-completion-index']" } }
            - { name: RONDO_ADDR, value: "rondo-client:7600" }
            - { name: RONDO_CACERT, value: /run/secrets/rondo/ca.pem }
            - { name: RONDO_USER, valueFrom: { secretKeyRef: { name: rondo-loadgen, key: user } } }
            - { name: RONDO_PASSWORD, valueFrom: { secretKeyRef: { name: rondo-loadgen, key: password } } }
          # No CPU limit: its throttling would be measured as latency.
          resources:
            requests: { cpu: "2", memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: results, mountPath: /results }
            - { name: login, mountPath: /run/secrets/rondo, readOnly: true }
      volumes:
        - { name: results, persistentVolumeClaim: { claimName: rondo-loadgen } }
        - { name: login, secret: { secretName: rondo-loadgen, items: [{ key: ca.pem, path: ca.pem }] } }
