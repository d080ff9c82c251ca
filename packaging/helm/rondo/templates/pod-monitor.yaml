{{- $monitor := .Values.monitoring.podMonitor }}
{{- if $monitor.secretName }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{ include "rondo.metadata" (list . "") }}
  {{- with $monitor.labels }}
  labels: {{ toJson . }}
  {{- end }}
spec:
  selector: { matchLabels: {{ include "rondo.selector" . }} }
  podMetricsEndpoints:
    - port: admin
      scheme: https
      basicAuth:
        username: { name: {{ toYaml $monitor.secretName }}, key: username }
        password: { name: {{ toYaml $monitor.secretName }}, key: password }
      tlsConfig:
        ca: { secret: { name: {{ toYaml $monitor.secretName }}, key: ca.pem } }
        # Prometheus connects to the pod's address, which a certificate of your own does not name.
        serverName: {{ include "rondo.name" . }}-client.{{ .Release.Namespace }}.svc
{{- end }}
