// Package upgrade takes a cluster of each release to this tree, host by host and under writes, as an operator does:
// `make upgrade`. The folder stored holds what a peer of each release has on disk.
package upgrade
