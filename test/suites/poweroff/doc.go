// Package poweroff tests `controld poweroff` and the power-on on a fleet of four hosts with simulated BMCs. Run it with
// `make suite NAME=poweroff`.
package poweroff
