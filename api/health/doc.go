// Package health is the model of checks that preflight, the status commands, `controld doctor` and the upgrade share.
//
// A Check produces Results. A problem of a running cluster is a Warning with a Code, on which the metric
// tripod_health_warnings and the alert rules are based. The catalog consists of checks.go, thresholds.go and the
// codes_*.go files, and `make docs` generates the manual's lists from it. Operators' scripts and alerts match the names
// of checks and codes, so a released name is never changed or reused.
package health
