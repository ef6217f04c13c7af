// Package hardening stores the cluster's security settings, and restarts the peers one at a time to apply them.
//
// The record at security.Key is authoritative. A peer adopts it before it creates its API server, so a peer that joins,
// returns or is restored needs no extra restart. The copy in the state directory covers the time until then, and
// carries the settings from `controld init` to the first peer.
//
// Each peer stores a report of the settings that it runs with. It marks the report when it takes the disruption lock,
// and clears the mark when it serves again. A peer that does not come back halts the rollout.
//
// The leader migrates the state of an earlier release once all peers are upgraded. It exempts the namespaces that need it,
// turns the default Pod Security level on, and replaces the legacy profile with the standard one.
package hardening
