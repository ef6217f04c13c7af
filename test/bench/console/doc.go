// Package console measures `kubectl tripod console` in Chromium, on three peers with simulated nodes and pods.
// docs/benchmarks/speed-console.md describes the method. Without TRIPOD_BENCH, it makes one short run with three nodes.
package console
