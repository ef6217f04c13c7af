// Package supportbundle writes the archive of `controld support-bundle`.
//
// It runs in the command and not in the daemon, so that it works while controld is stopped. It reads objects from this
// peer's own store, and asks each host for its files directly, so it needs no quorum.
//
// Objects are reduced to an allowlist of fields. All text then passes through a redactor that knows the cluster's
// secret values. Those values are never sent to a node, and nothing is written to the archive before it is redacted.
package supportbundle
