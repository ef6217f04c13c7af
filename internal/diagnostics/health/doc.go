// Package health defines the warnings of controld and noded. The status commands, `controld doctor`, the metric
// tripod_health_warnings, the alert rules and the manual's list of warnings all use its catalog.
//
// To add a warning, add a Code and a Definition to one of the codes_*.go files, create the warning with New, and run
// `make docs`. Operators' scripts and alerts match codes, so a released code is never renamed or reused.
//
// The package imports only the standard library.
package health
