{{- if or .Values.settings .Values.tls.secretName }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{ include "rondo.metadata" (list . "") }}
data:
  {{- /* The paths come first, because the settings may end in a table. */}}
  {{- $paths := "tls-cert = \"/run/secrets/rondo-tls/tls.crt\"\ntls-key = \"/run/secrets/rondo-tls/tls.key\"\n" }}
  rondo.toml: {{ print (empty .Values.tls.secretName | ternary "" $paths) (.Values.settings | default "") | toJson }}
{{- end }}
