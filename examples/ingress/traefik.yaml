global:
  checkNewVersion: false
  sendAnonymousUsage: false
log: {level: INFO, noColor: true}
entryPoints:
  web:
    address: :8000
    asDefault: true
  websecure:
    address: :8443
    asDefault: true
    http: {tls: {}}
  health:
    address: :8080
ping: {entryPoint: health}
providers:
  kubernetesIngress:
    # Match prefixes by path element, as Kubernetes specifies: /shop does not match /shopping.
    strictPrefixMatching: true
    # Respond with 503 instead of 404 when a Service has no ready pods.
    allowEmptyServices: true
    ingressEndpoint: {publishedService: tripod-ingress/ingress}
