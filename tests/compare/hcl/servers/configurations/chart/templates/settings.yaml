apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    tier: {{ .Values.tier | quote }}
data:
  template: first
  tier: {{ .Values.tier | quote }}
