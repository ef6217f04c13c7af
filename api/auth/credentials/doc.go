// Package credentials records the client certificates of users and nodes, and decides which of them are revoked.
//
// Every user name has a series of certificates, as the administrator does (package admincredential). A revocation starts
// a new series with a random ID, which later certificates carry as a group. A certificate of the first series has no
// such group, so a revocation also covers certificates that were never recorded, and it depends on no clock.
//
// The records only tell the operator who has access. Losing one neither grants nor ends any access.
// docs/decisions/0057-revocation-by-series.md has the reasons.
package credentials
