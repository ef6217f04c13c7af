// Package power tests the BMC drivers and the power requests against simulated BMCs, in a private network namespace.
package power
