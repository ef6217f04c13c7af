//go:build cluster

package security

import (
	"fmt"
	"testing"
)

// checkCRDPaths checks that the API server rejects the printer columns of CVE-2026-124275, and accepts others.
func checkCRDPaths(t *testing.T) {
	const apply = `kubectl apply -f - <<'END'
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object}}
    additionalPrinterColumns: [{name: Value, type: string, jsonPath: %q}]
END`
	withRange := fmt.Sprintf(apply, ".spec.items[*] range")
	bed.Host(1).ExpectFailure(t, withRange, "uses range")
	bed.Host(1).Run(t, fmt.Sprintf(apply, ".spec.range"), "created")
	bed.Host(1).ExpectFailure(t, withRange, "uses range")
}
