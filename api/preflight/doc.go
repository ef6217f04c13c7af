// Package preflight has the host checks that both daemons run before an installation. `noded status` and
// `controld doctor` repeat some of them.
//
// A check fails only if the daemon cannot work on the host. Anything that is merely slow or unusual, or that could not be
// checked, is a warning. Every failure and warning carries a fix. Checks leave the host unchanged.
package preflight
