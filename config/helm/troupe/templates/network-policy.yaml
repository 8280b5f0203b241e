{{- /* Metrics need no token. A job's packets come from its worker's pod. */}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "troupe.name" . }}
  labels: {{ include "troupe.labels" (list . "peer") }}
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: troupe, app.kubernetes.io/instance: {{ include "troupe.name" . }} }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7070 }, { port: 7071 }]
    - ports: [{ port: 7072 }]
      from:
        - namespaceSelector: {}
          podSelector:
            matchExpressions:
              - { key: app.kubernetes.io/component, operator: NotIn, values: [worker] }
