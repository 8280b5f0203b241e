{{- $name := include "troupe.keysSecret" . }}
{{- if not .Values.existingSecret }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ include "troupe.labels" (list . "peer") }}
  annotations:
    # The peers' volumes outlive the release, and need these keys.
    helm.sh/resource-policy: keep
{{- if $old }}
data: {{ toJson $old.data }}
{{- else if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-peer-0" (include "troupe.name" .)) }}
{{- fail (printf "the peers have volumes, but the Secret %s is missing: restore it, or set existingSecret" $name) }}
{{- else }}
{{- /* Troupe reads keys as PKCS #8, which Helm writes only for Ed25519. */}}
{{- $ca := genCAWithKey "Troupe cluster CA" 3650 (genPrivateKey "ed25519") }}
{{- /* The token ends with a part of the CA's fingerprint, so that the command line trusts the cluster. */}}
{{- $mark := regexReplaceAll "-----.*-----|\\s" $ca.Cert "" | b64dec | sha256sum | trunc 32 }}
data:
  ca.pem: {{ b64enc $ca.Cert }}
  ca-key.pem: {{ b64enc $ca.Key }}
  secrets.key: {{ randBytes 32 | b64enc }}
  admin-token: {{ printf "troupe_%s%s" (randBytes 32 | sha256sum | trunc 32) $mark | b64enc }}
{{- end }}
{{- end }}
