// Package fencing tests fencing on three real hosts, with PostgreSQL on a shared volume under writes.
//
// `make suite NAME=fencing` runs it on a fleet of its own. docs/develop/fencing-test.md describes the setup and the checks.
package fencing
