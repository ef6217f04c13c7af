// Package doctor injects faults into a dual-stack fleet with the CIS profile, one after the other. `controld doctor` must
// name each fault with its fix, and report nothing after the repair. `make suite NAME=doctor` runs it.
package doctor
