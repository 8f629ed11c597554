{{- define "novacron.controlContainer" -}}
ports: [{name: metrics, containerPort: 9466}]
readinessProbe: {httpGet: {path: /healthz, port: metrics}, timeoutSeconds: 5}
{{- end }}

{{- if .Values.control.enabled }}
{{- /* A running workflow stays with its build, so versions run side by side. */}}
{{- range $version := .Values.control.versions | default (list (include "novacron.tag" .)) }}
{{- $own := dict "profile" "production" "buildId" (toString $version) "metrics" "0.0.0.0:9466" }}
{{- $config := mergeOverwrite (include "novacron.clientConfig" $ | fromYaml) $own $.Values.control.config }}
{{- include "novacron.process" (dict
  "root" $ "values" $.Values.control "runner" "control" "tag" $version
  "name" (printf "control-%s" (regexReplaceAll "[^a-z0-9]" (toString $version | lower) "-"))
  "files" (dict "config.json" $config)
  "deployment" (dict "replicas" $.Values.control.replicas)
  "container" (include "novacron.controlContainer" $ | fromYaml)) }}
{{- end }}
{{- end }}
