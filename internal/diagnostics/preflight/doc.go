// Package preflight has the result type, the output formats and the host checks that `controld preflight` and
// `noded preflight` share.
//
// A check fails only if the daemon cannot work on the host. Anything that is merely slow or unusual, or that could not be
// checked, is a warning. Every failure and warning carries a fix. Checks leave the host unchanged.
package preflight
