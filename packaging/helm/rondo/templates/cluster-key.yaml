{{- $name := include "rondo.name" . }}
{{- if and (eq (include "rondo.state" .) "new") (not .Values.clusterKey.secretName) (not (lookup "v1" "Secret" .Release.Namespace $name)) }}
# As a hook, this Secret is not part of the release: no upgrade, rollback or uninstallation touches it.
apiVersion: v1
kind: Secret
metadata:
  {{ include "rondo.metadata" (list . "") }}
  annotations: { helm.sh/hook: pre-install }
data:
  cluster.key: {{ randBytes 32 | sha256sum | printf "%s\n" | b64enc }}
{{- end }}
