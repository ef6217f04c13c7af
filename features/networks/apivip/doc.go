// Package apivip manages the virtual IP of the Kubernetes API: every peer listens on it, and the leader announces it.
package apivip
