// Package console tests `kubectl tripod console` in Chromium against a fleet: each page as an administrator and as a team
// member, on a healthy site, after the loss of the leader's host, and without a quorum.
//
// Run it with `make suite NAME=console`. It saves a screenshot of each page in .tripod/screenshots/console.
package console
