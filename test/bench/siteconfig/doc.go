// Package siteconfig measures `controld config diff`, `export` and `apply` on three peers with simulated nodes.
// docs/benchmarks/speed-site-file.md describes the method. Without TRIPOD_BENCH, it runs each command once with three nodes.
package siteconfig
