// Package evidence describes the state that a daemon reports about itself and its host for `controld audit cis`. It
// holds observations only, and no secrets. The peer that runs the audit evaluates them.
package evidence
