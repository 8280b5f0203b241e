{{/* The start of all names. It leaves room for the suffixes that Kubernetes adds. */}}
{{- define "troupe.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" .Release.Name) -}}
{{- fail "choose a release name of at most 40 characters of a-z, 0-9 and -, with a letter first" -}}
{{- end -}}
{{ .Release.Name }}
{{- end }}

{{- define "troupe.image" -}}
{{ required "set image: push the release's image, or that of `scripts/package.sh image`, to your registry" .Values.image | quote }}
{{- end }}

{{- define "troupe.keysSecret" -}}
{{ .Values.existingSecret | default (printf "%s-keys" (include "troupe.name" .)) }}
{{- end }}

{{- define "troupe.url" -}}
https://{{ include "troupe.name" . }}.{{ .Release.Namespace }}.svc:7070
{{- end }}

{{/* Arguments: the root context, a component. */}}
{{- define "troupe.labels" -}}
{{ dict "app.kubernetes.io/name" "troupe" "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/*
The key of the workers' token in its Secret. A worker reads its pool's settings only at its start. The key changes
with them, so that new pods wait until the Job has set the pool.
*/}}
{{- define "troupe.workerKey" -}}
worker-{{ pick .Values.workers "pool" "labels" "slots" "cpuMillis" "memoryMib" | toJson | sha256sum | trunc 8 }}
{{- end }}

{{/* Arguments: the root context, the values of peers or workers. */}}
{{- define "troupe.podSettings" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson (first .).Values.imagePullSecrets }}
nodeSelector: {{ toJson (last .).nodeSelector }}
tolerations: {{ toJson (last .).tolerations }}
{{- end }}

{{- define "troupe.unprivilegedPod" -}}
runAsNonRoot: true
runAsUser: 65534
runAsGroup: 65534
fsGroup: 65534
fsGroupChangePolicy: OnRootMismatch
seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- define "troupe.unprivilegedContainer" -}}
{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
{{- end }}

{{/* Argument: the seconds before the first probe of readiness. */}}
{{- define "troupe.probes" -}}
startupProbe:
  httpGet: { path: /healthz, port: http }
  periodSeconds: 2
  failureThreshold: 300
livenessProbe:
  httpGet: { path: /healthz, port: http }
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: http }
  initialDelaySeconds: {{ . }}
  periodSeconds: 5
  timeoutSeconds: 5
{{- end }}

{{/* The next two take the values of peers or workers. */}}
{{- define "troupe.nodeAnnotations" -}}
{{ mergeOverwrite (dict "checksum/config" (sha256sum .config) "prometheus.io/scrape" "true" "prometheus.io/port" "7072") .podAnnotations | toJson }}
{{- end }}

{{- define "troupe.nodeEnv" -}}
- { name: TROUPE_NODE__NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
- { name: TROUPE_NODE__DATA_DIR, value: /var/lib/troupe/data }
- { name: TROUPE_HTTP__LISTEN, value: "0.0.0.0:7070" }
- { name: TROUPE_METRICS__LISTEN, value: "0.0.0.0:7072" }
{{- range .env }}
- {{ toJson . }}
{{- end }}
{{- end }}
