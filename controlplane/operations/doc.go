// Package operations enforces the rules of package operation across the peers.
//
// No list of operations is stored. Each feature registers a Source that derives its status from its own state, so a
// crash leaves no stale entry. Two locks in the store are taken by compare-and-swap:
//   - The admission lock is held from the check for conflicts until the feature has stored its request.
//   - The disruption lock is held by one step that stops a peer, until its Source no longer lists that step.
//
// A lock is void if it names another cluster ID or a removed peer, and it expires.
//
// A Rollout uses the disruption lock to restart the peers one at a time.
package operations
