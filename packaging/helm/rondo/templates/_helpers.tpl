{{- define "rondo.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{- define "rondo.keySecret" -}}
{{ .Values.clusterKey.secretName | default (include "rondo.name" .) }}
{{- end }}

{{- /* The metadata of an object. Takes the root and a suffix for the name. toYaml quotes names such as "no". */}}
{{- define "rondo.metadata" -}}
{{- $root := first . -}}
name: {{ print (include "rondo.name" $root) (last .) | toYaml }}
  namespace: {{ $root.Release.Namespace | toYaml }}
{{- end }}

{{- /* Selectors cannot be changed, and the clusters of kubernetes.yaml have this one. */}}
{{- define "rondo.selector" -}}
{ app: {{ include "rondo.name" . | toYaml }} }
{{- end }}

{{- /*
What Helm finds in the namespace:

  unknown    nothing can be looked up, as with `helm template`
  new        a first installation, without volumes or a StatefulSet of this name
  existing   everything else

The chart creates a key and founds a cluster only if it is "new". A lookup of a single object cannot tell "unknown"
from "new", but that of a list can: a server returns a list even if it has no items.
*/}}
{{- define "rondo.state" -}}
{{- $name := include "rondo.name" . }}
{{- $claims := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- $exists := or (not .Release.IsInstall) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- range $claims.items }}
  {{- $exists = or $exists (regexMatch (printf "^data-%s-[0-9]+$" $name) .metadata.name) }}
{{- end }}
{{- if not $claims }}unknown{{ else if $exists }}existing{{ else }}new{{ end }}
{{- end }}

{{- /* The arguments of the command that sets the schedule of backups, as JSON. An empty list without backups. */}}
{{- define "rondo.schedule" -}}
{{- $backups := .Values.backups }}
{{- $place := $backups.s3 | default (print "/backups/" (include "rondo.name" .)) }}
{{- if or $backups.s3 $backups.volumeClaim }}
  {{- list "backup" "schedule" (print "--to=" $place) (print "--every=" $backups.every) (print "--keep=" $backups.keep) | toJson }}
{{- else }}[]{{ end }}
{{- end }}

{{- /* Identifies what a pod needs to reach the place of the backups. Empty if it needs nothing. */}}
{{- define "rondo.backupAccess" -}}
{{- $parts := list .Values.backups.volumeClaim .Values.backups.credentialsSecret .Values.serviceAccountName }}
{{- if compact $parts }}{{ join "," $parts }}{{ end }}
{{- end }}

{{- /* Not empty if a pod has to be replaced before it can reach the place of the backups. */}}
{{- define "rondo.podsLackBackupAccess" -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
  {{- if eq (dig "metadata" "labels" "app" "" .) (include "rondo.name" $) }}
    {{- if ne (dig "metadata" "annotations" "rondo/backup-access" "" .) (include "rondo.backupAccess" $) }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* A size such as 100Gi in MiB. Empty for other units. */}}
{{- define "rondo.mebibytes" -}}
{{- if regexMatch "^[1-9][0-9]*[MGT]i$" . }}
  {{- mul (regexFind "^[0-9]+" .) (get (dict "M" 1 "G" 1024 "T" 1048576) (regexFind "[MGT]" .)) }}
{{- end }}
{{- end }}

{{- /* A time such as 14d in seconds. Empty for other forms. */}}
{{- define "rondo.seconds" -}}
{{- if regexMatch "^[1-9][0-9]*[smhd]$" . }}
  {{- mul (regexFind "^[0-9]+" .) (get (dict "s" 1 "m" 60 "h" 3600 "d" 86400) (regexFind "[smhd]" .)) }}
{{- end }}
{{- end }}

{{- define "rondo.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- /* What both the nodes and the setup Job need to start on their machines. */}}
{{- define "rondo.admission" -}}
{{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ toYaml . }}
        {{- end }}
{{- end }}
{{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
{{- end }}
{{- end }}
