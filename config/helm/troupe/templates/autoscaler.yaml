{{- $name := include "troupe.name" . }}
{{- $labels := include "troupe.labels" (list . "worker") }}
{{- $workers := .Values.workers }}
{{- if gt (int $workers.min) (int $workers.max) }}
{{- fail "workers.min must be at most workers.max" }}
{{- end }}
{{- if eq $workers.autoscaler "hpa" }}
{{- if eq (int $workers.min) 0 }}
{{- fail "hpa cannot scale to zero: raise workers.min, or set workers.autoscaler to keda" }}
{{- end }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-worker
  labels: {{ $labels }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-worker }
  minReplicas: {{ int $workers.min }}
  maxReplicas: {{ int $workers.max }}
  behavior:
    scaleDown: { stabilizationWindowSeconds: {{ int $workers.idleSeconds }} }
  metrics:
    - type: External
      external:
        metric:
          name: troupe_pool_wanted_nodes
          selector:
            matchLabels: { pool: {{ quote $workers.pool }} }
        # One pod for each wanted node. Kubernetes adds up the peers' values, and only the leader's is not zero.
        target: { type: AverageValue, averageValue: "1" }
{{- else if eq $workers.autoscaler "keda" }}
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: {{ $name }}-worker
  labels: {{ $labels }}
spec:
  secretTargetRef:
    - { parameter: token, name: {{ $name }}-tokens, key: keda }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}-worker
  labels: {{ $labels }}
spec:
  scaleTargetRef: { name: {{ $name }}-worker }
  minReplicaCount: {{ int $workers.min }}
  maxReplicaCount: {{ int $workers.max }}
  {{- if eq (int $workers.min) 0 }}
  pollingInterval: 5
  cooldownPeriod: {{ int $workers.idleSeconds }}
  {{- end }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: { stabilizationWindowSeconds: {{ int $workers.idleSeconds }} }
  triggers:
    - type: metrics-api
      metricType: AverageValue
      authenticationRef: { name: {{ $name }}-worker }
      metadata:
        url: {{ include "troupe.url" . }}/v1/pools/{{ $workers.pool }}
        valueLocation: wanted_nodes
        targetValue: "1"
        authMode: bearer
        # KEDA takes a CA only together with a client certificate. Its token can only read.
        unsafeSsl: "true"
{{- end }}
