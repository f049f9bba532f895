# Clients reach only the ready members.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "anneal.selector" . | nindent 4 }}
  ports:
    - name: https
      port: 7400
---
# Gives each member its DNS name. Members must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-members
  labels:
    {{- include "anneal.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "anneal.selector" . | nindent 4 }}
  ports:
    - name: https
      port: 7400
