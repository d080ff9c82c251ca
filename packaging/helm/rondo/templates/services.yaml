# Clients log in over TLS. Only ready nodes are behind this service.
apiVersion: v1
kind: Service
metadata:
  {{ include "rondo.metadata" (list . "-client") }}
spec:
  selector: {{ include "rondo.selector" . }}
  ports:
    - { name: clients, port: 7600 }
    - { name: http, port: 7603 }
    - { name: redis, port: 6379 }
---
# Gives each node a name. Nodes find each other, and clients find each of them, also while they catch up.
apiVersion: v1
kind: Service
metadata:
  {{ include "rondo.metadata" (list . "") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "rondo.selector" . }}
  ports:
    - { name: clients, port: 7600 }
    - { name: peers, port: 7601 }
    - { name: admin, port: 7602 }
    - { name: http, port: 7603 }
    - { name: redis, port: 6379 }
