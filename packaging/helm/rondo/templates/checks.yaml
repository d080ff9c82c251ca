{{- /* Refuses values that would install a broken cluster, or harm an existing one. Creates no object. */}}
{{- $name := include "rondo.name" . }}
{{- $state := include "rondo.state" . }}
{{- $backups := .Values.backups }}

{{- /* A pod's label controller-revision-hash is the name and 11 more characters, and at most 63. */}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "%q cannot name the pods and services: set `name` to at most 52 lower-case letters, digits and dashes, beginning with a letter" $name) }}
{{- end }}

{{- range $value, $size := dict "storage.size" .Values.storage.size "memory" (.Values.memory | default "1Gi") }}
  {{- if not (include "rondo.mebibytes" $size) }}
    {{- fail (printf "%s is %q: write a whole number with Mi, Gi or Ti, such as 8Gi" $value $size) }}
  {{- end }}
{{- end }}

{{- /* The bounds of docs/install.md, "Memory", without filters and cache. `settings` can lower them. */}}
{{- $needed := add 160 (mul 670 .Values.cores) }}
{{- if and .Values.memory (not .Values.settings) (lt (include "rondo.mebibytes" (.Values.memory | default "") | int64) $needed) }}
  {{- fail (printf "with cores=%d a node needs %dMi of memory: raise `memory`, or leave it empty for 1Gi a core" (int .Values.cores) $needed) }}
{{- end }}

{{- range .Values.tls.extraHosts }}
  {{- if not (regexMatch "^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?$" .) }}
    {{- fail (printf "tls.extraHosts has %q: write a host name without a scheme, port or wildcard" .) }}
  {{- end }}
{{- end }}

{{- range .Values.extraArgs }}
  {{- if regexMatch "^--(data|name|join|shards|config|cluster-key-file|unready-seconds|([a-z]+-)?(listen|advertise))(=|$)" . }}
    {{- fail (printf "extraArgs has %q, but the chart sets that itself: remove it" .) }}
  {{- end }}
{{- end }}

{{- if and $backups.s3 $backups.volumeClaim }}
  {{- fail "a cluster has one schedule of backups: set either backups.s3 or backups.volumeClaim" }}
{{- end }}
{{- if and $backups.s3 (not (regexMatch "^s3://[^/?]" $backups.s3)) }}
  {{- fail (printf "backups.s3 is %q: write s3://BUCKET/PREFIX, or set backups.volumeClaim for a directory" $backups.s3) }}
{{- end }}
{{- if and $backups.s3 (not $backups.credentialsSecret) (not .Values.serviceAccountName) }}
  {{- fail "backups.s3 needs credentials: set backups.credentialsSecret, or serviceAccountName for a role" }}
{{- end }}
{{- range $value := list "every" "keep" }}
  {{- if not (include "rondo.seconds" (get $backups $value)) }}
    {{- fail (printf "backups.%s is %q: write a whole number with s, m, h or d, such as 6h" $value (get $backups $value)) }}
  {{- end }}
{{- end }}
{{- if lt (include "rondo.seconds" $backups.keep | int64) (include "rondo.seconds" $backups.every | int64) }}
  {{- fail "backups.keep is shorter than backups.every: keep each backup at least until the next one" }}
{{- end }}

{{- $needsLabel := and .Values.zones.count .Values.zones.racks (not .Values.zones.podsAreLabelled) }}
{{- if and $needsLabel (ne $state "unknown") (semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version) }}
  {{- fail (printf "Kubernetes %s does not label a pod with its zone, so no node would start: set zones.racks=false, or provide the label and set zones.podsAreLabelled=true (docs/kubernetes.md, Zones)" .Capabilities.KubeVersion.Version) }}
{{- end }}

{{- if and (eq $state "existing") (not .Values.clusterKey.secretName) (not (lookup "v1" "Secret" .Release.Namespace $name)) }}
  {{- fail (printf "the cluster %s exists, but the Secret with its key does not, and a new key could not read its data: restore it with `kubectl -n %s create secret generic %s --from-file=cluster.key`, or set clusterKey.secretName" $name .Release.Namespace $name) }}
{{- end }}

{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if $live }}
  {{- if lt (int .Values.replicas) (int $live.spec.replicas) }}
    {{- fail (printf "%s has %d replicas, and fewer would stop members that own keys: set replicas=%d. To remove a node, run `rondo cluster leave`, and then `kubectl scale` (docs/kubernetes.md, Change the number of nodes)" $name (int $live.spec.replicas) (int $live.spec.replicas)) }}
  {{- end }}
  {{- $claim := (first $live.spec.volumeClaimTemplates).spec }}
  {{- $size := $claim.resources.requests.storage }}
  {{- $class := $claim.storageClassName | default "" }}
  {{- if or (ne (include "rondo.mebibytes" $size) (include "rondo.mebibytes" .Values.storage.size)) (ne $class (.Values.storage.className | default "")) }}
    {{- fail (printf "Kubernetes cannot change the volumes of a StatefulSet: set storage.size=%s and storage.className=%q, or follow docs/kubernetes.md, Enlarge the volumes" $size $class) }}
  {{- end }}
{{- else if and .Release.IsUpgrade (ne $state "unknown") }}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
    {{- if and (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name) (eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "rondo") }}
      {{- fail (printf "another name would replace the cluster by one with empty volumes: set name=%s" .metadata.name) }}
    {{- end }}
  {{- end }}
{{- end }}
