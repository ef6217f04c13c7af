//go:build race

package testalloc

// The race detector makes sync.Pool drop items and disables some optimizations, so the same code allocates more.
func init() { allowanceFactor = 4 }
