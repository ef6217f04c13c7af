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
    # /shop is no prefix of /shopping, as Kubernetes defines it.
    strictPrefixMatching: true
    # A Service without ready pods is 503, not 404.
    allowEmptyServices: true
    ingressEndpoint: {publishedService: tripod-ingress/ingress}
