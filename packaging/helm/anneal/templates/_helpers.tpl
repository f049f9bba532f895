{{/* Selectors and claim templates are immutable, so these labels contain no version. */}}
{{- define "anneal.selector" -}}
app.kubernetes.io/name: anneal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "anneal.labels" -}}
{{ include "anneal.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The pods' search path completes this name, whichever domain the Kubernetes cluster has. */}}
{{- define "anneal.domain" -}}
{{ .Release.Name }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Empty for the namespace's default account. `helm upgrade --reuse-values` may omit the key. */}}
{{- define "anneal.serviceAccount" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{- if $account.name }}{{ $account.name }}{{ else if $account.create }}{{ .Release.Name }}{{ end }}
{{- end }}
