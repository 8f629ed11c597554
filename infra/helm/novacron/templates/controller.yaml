{{- define "novacron.controllerConfig" -}}
namespace: {{ quote .Release.Namespace }}
kubernetes:
  url: https://kubernetes.default.svc
  tokenPath: /var/run/secrets/kubernetes.io/serviceaccount/token
  caPath: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
api:
  url: {{ required "set api.url to an https address" .Values.api.url | quote }}
  tokenPath: /secret/token
  caPath: {{ if .Values.controller.privateAuthority }}/secret/ca.pem{{ else }}null{{ end }}
{{- end }}

{{- if .Values.controller.enabled }}
{{- $name := printf "%s-controller" .Release.Name }}
{{- include "novacron.process" (dict
  "root" . "values" .Values.controller "runner" "kubernetes" "name" "controller"
  "files" (dict "config.json" (include "novacron.controllerConfig" . | fromYaml))
  "deployment" (dict "replicas" 1) "serviceAccount" $name) }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
rules:
  - {apiGroups: [novacron.internal], resources: [migrations], verbs: [list, patch]}
  - {apiGroups: [novacron.internal], resources: [migrations/status], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
