apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: traefik
  annotations: {ingressclass.kubernetes.io/is-default-class: "true"}
spec:
  controller: traefik.io/ingress-controller
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: ingress}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: ingress}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  template:
    metadata:
      annotations: {kubectl.kubernetes.io/default-container: traefik}
      labels: {app.kubernetes.io/name: ingress}
    spec:
      serviceAccountName: ingress
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        matchLabelKeys: [pod-template-hash]
        labelSelector:
          matchLabels: {app.kubernetes.io/name: ingress}
      initContainers:
      - name: tls-only # see tls-only.yaml
        image: tlsonly # examples/build-packages replaces this with the full name and the version
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
      containers:
      - name: traefik
        image: traefik # examples/build-packages replaces this with the full name and the version
        args: [--configfile=/etc/traefik/traefik.yaml]
        ports:
        - {name: http, containerPort: 8000}
        - {name: https, containerPort: 8443}
        - {name: health, containerPort: 8080}
        readinessProbe:
          httpGet: {path: /ping, port: health}
          initialDelaySeconds: 5 # Traefik reports ready before it has read the Ingresses
          timeoutSeconds: 5
        livenessProbe:
          httpGet: {path: /ping, port: health}
          timeoutSeconds: 5
          failureThreshold: 6
        lifecycle:
          # requests that were already on their way when the pod left the Service are still answered
          preStop:
            sleep: {seconds: 5}
        resources:
          requests: {cpu: 50m, memory: 64Mi}
          limits: {memory: 512Mi}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: config, mountPath: /etc/traefik, readOnly: true}
      volumes:
      - name: config
        configMap: {name: traefik}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: ingress}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app.kubernetes.io/name: ingress}
---
apiVersion: v1
kind: Service
metadata: {name: ingress}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local # preserves the client's source IP
  ipFamilyPolicy: PreferDualStack
  selector: {app.kubernetes.io/name: ingress}
  ports:
  - {name: http, port: 80, targetPort: http}
  - {name: https, port: 443, targetPort: https}
