{{- define "novacron.tag" -}}
{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* The keys with which a process reaches Temporal and the ledger. */}}
{{- define "novacron.clientConfig" -}}
tls: &tls {certPath: /secret/cert.pem, keyPath: /secret/key.pem, caPath: /secret/ca.pem}
revokedPath: /secret/revoked.json
payloadKeysPath: /secret/payload-keys.json
temporal:
  address: {{ required "set temporal.address" .Values.temporal.address | quote }}
  namespace: {{ quote .Values.temporal.namespace }}
  tls: *tls
ledger:
  address: {{ required "set ledger.address" .Values.ledger.address | quote }}
  port: {{ .Values.ledger.port }}
  others: {{ toJson .Values.ledger.others }}
{{- end }}

{{/*
A ConfigMap of `files`, and a Deployment that runs `runner` with config.json. `values` is the
component's part of the values; `deployment`, `container` and `volumes` are additions.
*/}}
{{- define "novacron.process" -}}
{{- $image := .root.Values.image }}
{{- $labels := dict "app.kubernetes.io/name" "novacron" "app.kubernetes.io/instance" .root.Release.Name "app.kubernetes.io/component" .name }}
{{- $name := printf "%s-%s" .root.Release.Name .name }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  {{- range $file, $content := .files }}
  {{ $file }}: {{ toJson $content | quote }}
  {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  {{- toYaml .deployment | nindent 2 }}
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        checksum/config: {{ toJson .files | sha256sum | quote }}
    spec:
      {{- if .serviceAccount }}
      serviceAccountName: {{ .serviceAccount }}
      {{- else }}
      automountServiceAccountToken: false
      {{- end }}
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $image.pullSecrets }}
      nodeSelector: {kubernetes.io/arch: amd64}
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: {{ .runner }}
          image: {{ required "set image.repository" $image.repository }}:{{ .tag | default (include "novacron.tag" .root) }}
          args: [runners/{{ .runner }}/main.js, --config, /config/config.json]
          resources: {{ toJson .values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          {{- with .container }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: secret, mountPath: /secret}
            - {name: tmp, mountPath: /tmp}
            {{- range $volume, $_ := .volumes }}
            - {name: {{ $volume }}, mountPath: /{{ $volume }}}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        - {name: secret, secret: {secretName: {{ .values.secret }}, defaultMode: 288}} # 0440
        - {name: tmp, emptyDir: {}}
        {{- range $volume, $source := .volumes }}
        - {{ merge (dict "name" $volume) $source | toJson }}
        {{- end }}
{{ end }}
