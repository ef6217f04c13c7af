// Package roundtrip tests that a saved volume comes back identical, with real pools, file systems and restic. It is apart
// from the node's other backup tests because it needs its own mount namespace.
package roundtrip
