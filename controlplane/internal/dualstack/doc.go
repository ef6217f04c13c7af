// Package dualstack adds a second IP family to a running cluster, and restarts the peers one at a time to apply it.
package dualstack
