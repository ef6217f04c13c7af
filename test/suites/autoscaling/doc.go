// Package autoscaling tests the autoscaler and `controld node power` on fleet hosts that simulated BMCs really start and
// stop, with fencing enabled and a client that sends requests throughout. `make suite NAME=autoscaling` runs it.
package autoscaling
