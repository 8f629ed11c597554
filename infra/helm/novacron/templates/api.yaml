{{- define "novacron.api" -}}
config:
  operatorConfigPath: operator.json
  stateDir: /state/api
  listen: 0.0.0.0:7480
  publicUrl: {{ required "set api.url to an https address" .Values.api.url | quote }}
  {{- if .Values.api.tlsSecret }}
  https: {certPath: /https/tls.crt, keyPath: /https/tls.key}
  {{- end }}
# The audit log has one writer.
deployment: {replicas: 1, strategy: {type: Recreate}}
container:
  ports: [{name: api, containerPort: 7480}]
  readinessProbe:
    httpGet: {path: /healthz, port: api, scheme: {{ if .Values.api.tlsSecret }}HTTPS{{ else }}HTTP{{ end }}}
volumes:
  state: {persistentVolumeClaim: {claimName: {{ .Release.Name }}-api}}
  {{- with .Values.api.tlsSecret }}
  https: {secret: {secretName: {{ . }}, defaultMode: 288}}
  {{- end }}
{{- end }}

{{- if .Values.api.enabled }}
{{- $api := include "novacron.api" . | fromYaml }}
{{- $files := dict
  "config.json" (mergeOverwrite $api.config .Values.api.config)
  "operator.json" (mergeOverwrite (include "novacron.clientConfig" . | fromYaml) .Values.api.operatorConfig) }}
{{- include "novacron.process" (dict
  "root" . "values" .Values.api "runner" "api" "name" "api" "files" $files
  "deployment" $api.deployment "container" $api.container "volumes" $api.volumes) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-api
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.api.storage.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.api.storage.size }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-api
spec:
  ports: [{name: api, port: 7480}]
  selector:
    app.kubernetes.io/name: novacron
    app.kubernetes.io/instance: {{ .Release.Name }}
    app.kubernetes.io/component: api
{{- end }}
