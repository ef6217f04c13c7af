// Package examples tests the packages of `make examples` on the cluster of `make up`. Like an operator, it adds them to
// the supply, installs them with apt, sends requests from outside and removes them. The packages stay in the supply.
//
// The tests whose names begin with TestBuild need no cluster, only the tripod-pack of `make build`.
package examples
