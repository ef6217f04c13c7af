// Package clusterimport moves an application from upstream's control plane to Tripod, with the commands of
// docs/install/migration.md. The old cluster has no kubelets, so the test writes the volume's data and a pod's status.
//
// Run it with `make suite NAME=import`. The old cluster ends with the test, so a run with REUSE=1 removes the earlier import,
// and RUN must select the steps from "import" on without a gap.
package clusterimport
