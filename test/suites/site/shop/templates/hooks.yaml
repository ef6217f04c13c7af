{{- if .Values.preUpgradeURL }}
apiVersion: batch/v1
kind: Job
metadata:
  name: check
  annotations: {helm.sh/hook: pre-upgrade, helm.sh/hook-delete-policy: "before-hook-creation,hook-succeeded"}
spec:
  backoffLimit: {{ .Values.preUpgradeRetries }}
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: check
        image: shop.example/shop:1
        args: [get, {{ .Values.preUpgradeURL | quote }}]
{{- end }}
