// Package siteconfig has the settings that have one value for the whole site: how they are stored with the files that
// they name, and how a peer combines them with its own controld.yaml.
//
// The store holds one Record. Each peer keeps a copy on its disk (State), so that it starts without a quorum. A line in
// controld.yaml is an edit of the site's value only if it differs from the peer's Baseline, which the Record holds. An
// unchanged line therefore never undoes a later change.
package siteconfig
