// Package wide measures many kinds of requests on one controld and on upstream's control plane, and prints the ratios
// worst first. It also compares cluster DNS with CoreDNS, and the registry with docker-registry.
// docs/benchmarks/speed-wide.md describes the method and the options of `make bench NAME=wide`.
//
// Without TRIPOD_BENCH, the test runs every case a few times against Tripod alone. It checks the responses, and asserts no
// figure.
//
// To add a case, return a benchCase from one of the functions that apiCases calls.
package wide
