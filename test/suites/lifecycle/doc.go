// Package lifecycle takes one cluster from the last release through an upgrade, the short end-to-end tests, the loss of
// a host, the loss of its quorum and a restore. `make suite NAME=lifecycle` runs it.
//
// Each step is a subtest that starts and ends with a healthy cluster. Once the steps application and upgrade have run
// with KEEP=1, any later step can be repeated alone with REUSE=1.
package lifecycle
