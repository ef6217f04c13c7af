# What `helm test` runs: it must find the words that the release was given, through the Service's variables.
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  containers:
  - name: curl
    image: tripod.local/client:1
    env:
    - {name: WORDS, value: {{ .Values.text | quote }}}
    command: [sh, -c, 'curl -sS --max-time 10 --retry 10 --retry-all-errors "http://${{ .Release.Name | upper }}_SERVICE_HOST:${{ .Release.Name | upper }}_SERVICE_PORT/" | grep -F "$WORDS"']
