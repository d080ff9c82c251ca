{{- if .Values.networkPolicy.enabled }}
# Admits only the pods that it names, where the network enforces it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{ include "rondo.metadata" (list . "") }}
spec:
  podSelector: { matchLabels: {{ include "rondo.selector" . }} }
  ingress:
    - from: [{ podSelector: { matchLabels: {{ include "rondo.selector" . }} } }]
    - from: [{ podSelector: { matchLabels: { {{ include "rondo.name" . }}-client: "true" } } }]
      ports: [{ port: clients }, { port: http }, { port: redis }]
    {{- /* A rule with an empty list of peers would admit everything. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports: [{ port: clients }, { port: http }, { port: redis }]
    {{- end }}
    {{- with .Values.monitoring.from }}
    - from: {{ toJson . }}
      ports: [{ port: admin }]
    {{- end }}
    # For the nodes of a standby or a primary at another site: docs/kubernetes.md, "A standby".
    # - from: [{ ipBlock: { cidr: 10.1.0.0/16 } }]
    #   ports: [{ port: clients }]
---
{{- end }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{ include "rondo.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ include "rondo.selector" . }} }
