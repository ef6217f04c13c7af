# Judges the code that came after the first release; older code stays as it is until somebody changes it.
version: "2"
run:
  build-tags: [cluster, system]
linters:
  default: none
  enable: [errcheck, govet, ineffassign, staticcheck, unused]
  settings:
    errcheck:
      exclude-functions:
        - (*net/http.Server).Serve # `go srv.Serve(l)` ends with an error whenever the server is closed
  exclusions:
    presets: [std-error-handling] # Close of what was read, Remove of what is left over, Fprint to a terminal
    rules:
      # Recovery keys are X25519 keys. Another kind needs a new format of the sealed document, which 0.2.0 could not open.
      - {linters: [staticcheck], text: 'SA1019: filippo\.io/age\.\w+X25519'}
issues:
  new-from-rev: 83773f7 # .ci/lint follows moved files more exactly: see .ci/lint-patch
  max-issues-per-linter: 0
  max-same-issues: 0
output:
  formats:
    text:
      print-issued-lines: false
