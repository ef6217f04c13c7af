// Package hostdiagnostics collects one host's files for a support bundle: status, configuration, network state, kernel
// rules and journals.
//
// Each file is the output of a fixed, read-only command. A caller chooses only the size limit. The package removes the
// credentials that only this host knows. The caller must still redact the files by pattern and with the cluster's
// secret values.
package hostdiagnostics
