// Package problems collects the warnings of `controld status` that only the affected peer can detect, and exchanges
// them between peers.
package problems
