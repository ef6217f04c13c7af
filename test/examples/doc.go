// Package examples tests the packages of `make examples` on the cluster of `make up`, as an operator uses them: added to
// the supply, installed by apt, asked from outside, removed. It leaves the cluster without them; the supply keeps them.
package examples
