{{- /*
Runs commands on the first node. They need no login, because they use the admin socket in that node's volume, which a
second pod on the same machine can mount. The image has no shell, so each command is a container, and the kubelet
repeats it until it succeeds.

`helm install --wait` runs this hook only after its wait. That is no deadlock, because Helm does not wait for the pods
of a StatefulSet with the strategy OnDelete.
*/}}
{{- $name := include "rondo.name" . }}
{{- $isNew := eq (include "rondo.state" .) "new" }}
{{- $schedule := include "rondo.schedule" . | fromJsonArray }}
{{- $steps := list }}
{{- if $isNew }}
  {{- $steps = list (dict "name" "init" "args" (list "cluster" "init")) (dict "name" "status" "args" (list "status")) }}
{{- end }}
{{- if and $schedule (not (include "rondo.podsLackBackupAccess" .)) }}
  {{- $steps = append $steps (dict "name" "backups" "args" $schedule) }}
{{- end }}
{{- if and .Values.setupJob $steps }}
apiVersion: batch/v1
kind: Job
metadata:
  {{ include "rondo.metadata" (list . "-setup") }}
  annotations:
    {{- /* Never post-rollback: a rollback to the first revision would run `cluster init` again. */}}
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1000
  activeDeadlineSeconds: 1800
  # Even a finished pod keeps the first node's claim from being deleted.
  ttlSecondsAfterFinished: 0
  template:
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      {{- include "rondo.admission" . }}
      securityContext: { runAsNonRoot: true, runAsUser: 7600, runAsGroup: 7600, seccompProfile: { type: RuntimeDefault } }
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { statefulset.kubernetes.io/pod-name: {{ $name }}-0 } }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: data-{{ $name }}-0, readOnly: true }
      {{- range $index, $step := $steps }}
      {{- if eq (add1 $index) (len $steps) }}
      containers:
      {{- else if eq $index 0 }}
      initContainers:
      {{- end }}
        - name: {{ $step.name }}
          image: {{ toYaml $.Values.image }}
          args: {{ toJson $step.args }}
          env: [{ name: RONDO_ADMIN, value: /var/lib/rondo/node/admin.sock }]
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { cpu: "1", memory: 128Mi }
          {{- include "rondo.containerSecurity" $ | nindent 10 }}
          volumeMounts: [{ name: data, mountPath: /var/lib/rondo, readOnly: true }]
      {{- end }}
{{- end }}
