// Package benchscale is `make bench-scale`. It grows a control plane with hollow nodes through a series of sizes and
// measures it at each size. docs/benchmarks/scale.md describes the method and the options.
//
// Without TRIPOD_BENCH, the tests run every part on a tiny cluster and assert no speed.
package benchscale
